"""The membership of a running replica: who is in it, who may vote, and who is replaced."""
