"""The subcommands `lock`, which runs a command under a lock, and `locks` (locks.py), which lists locks.

`znoded lock` uses three processes. The first parses the options (lock.py), forks and forwards signals
(holder_process.py). Its child, the holder, acquires the lock and keeps sending deadlines to the watchdog (holder.py).
The watchdog runs the command, and stops it when a deadline passes (watchdog.py). Start at holder.py.
"""
