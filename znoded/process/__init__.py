"""The operating system's process around a server: signals, log files, memory, its supervisor and its exit."""
