"""The replica's loop: proposals and reads go into the Raft core, and each Ready comes out."""
