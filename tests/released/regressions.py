"""The programs that the checkout is known to break. The change that fixes one deletes its row."""

#: The message of the assertion that fails. Any other failure fails the test, and so does a success.
REGRESSIONS: dict[str, str] = {
    "client_keeps_lock_delay_after_outage": "the lost lock was freed without its lock-delay",
    "guard_own_tables_mariadb": "keys refused: uuid, short text, small number, enum, foreign key, constrained",
    "guard_threads_mariadb": "transactions of the only holder raise StaleSnapshot",
    "lock_at_default_hosts": "lock fails beside a serving host because the member of ZNODED_ADMIN is down",
    "reader_waits_through_growth": "the zxid went back when the server became a cluster",
    "recipe_keeps_lock_delay_after_outage": "the lost lock was freed without its lock-delay",
    "standby_lock_after_growth": "lock keeps probing the serving cluster and never connects",
    "standby_lock_after_recovery": "lock keeps probing the serving cluster and never connects",
    "status_of_listed_hosts": "status fails for a member that --hosts does not list",
    "watch_after_recovery": "watch keeps probing the serving cluster and never connects",
    "watch_json_has_values": "a changed line has neither value nor value_base64",
}
