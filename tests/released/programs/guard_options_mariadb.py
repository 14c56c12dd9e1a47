# Release: 0.8.0
# Needs: mariadb
"""For a snapshot that lacks a write with the same token, `strict` always raises and `in_place` never does."""

import os

import pymysql

from znoded.fencing import FencingGuard, StaleSnapshot


def connect():
    port = int(os.environ["MARIADB_PORT"])
    connection = pymysql.connect(host="127.0.0.1", port=port, user="root", database="bank", ssl_disabled=True)
    connection.cursor().execute("SET default_storage_engine = InnoDB")
    return connection


def raises(checks_first, **options):
    guard = FencingGuard(table="parcel_tokens", **options)
    if checks_first:
        guard.check(slow, "first", 7)
    slow.cursor().execute("SELECT * FROM parcels")
    guard.check(fast, "second", 7)
    fast.commit()
    try:
        guard.check(slow, "second", 7)
    except StaleSnapshot:
        return True
    finally:
        slow.rollback()
    return False


slow, fast, setup = connect(), connect(), FencingGuard(table="parcel_tokens")
setup.create_table(slow)
slow.cursor().execute("CREATE TABLE parcels (id INT PRIMARY KEY)")
for name in "first", "second":
    setup.check(slow, name, 7)
slow.commit()
assert [raises(checks_first) for checks_first in (False, True)] == [False, True]
assert [raises(checks_first, strict=True) for checks_first in (False, True)] == [True, True]
assert [raises(checks_first, in_place=True) for checks_first in (False, True)] == [False, False]
