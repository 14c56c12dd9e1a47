"""Manages the server's operating system process: signals, log output, memory and exit.

Start at `twistd.py`, which sets up the pid file, the signals and logging. Log events pass through `log_output.py` and
the thread of `output_queue.py` to `log_file.py`, standard output or syslog. `supervisor.py` reports the start and the
stop to systemd, and `exit.py` ends the process after a fatal error.
"""
