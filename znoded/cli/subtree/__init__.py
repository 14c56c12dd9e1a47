"""What the commands for znodes and for their history share: the reader, the planner, the writer and the undo."""
