"""Runs the real recipes and the real Kazoo against a real server in memory. Threads, sockets and time are simulated."""
