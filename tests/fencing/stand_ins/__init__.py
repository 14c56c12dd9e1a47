"""PostgreSQL, MariaDB and MySQL in memory, so that `make test` checks the guard's SQL without their servers.

The verdicts in histories.py are asserted of both the stand-ins and the real servers, which keeps them alike.
"""
