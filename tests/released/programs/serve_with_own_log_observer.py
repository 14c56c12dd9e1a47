# Release: 0.8.0
# Needs: ports
"""An observer of twistd's --logger may use what only its own thread can use, such as an SQLite connection."""

import os
import sqlite3
import subprocess
from pathlib import Path

Path("to_sqlite.py").write_text("""
import sqlite3
from twisted.logger import ILogObserver, formatEvent
from zope.interface import provider

def observer():
    database = sqlite3.connect("log.db", isolation_level=None)
    database.execute("PRAGMA synchronous = OFF")
    database.execute("CREATE TABLE lines (text)")
    return provider(ILogObserver)(lambda event: database.execute("INSERT INTO lines VALUES (?)", [formatEvent(event)]))
""")
Path("znoded.toml").write_text("audit.enabled = true")
port = os.environ["FREE_PORTS"].split()[0]
twistd = "twistd", "--nodaemon", "--pidfile=", "--logger=to_sqlite.observer"
server = subprocess.Popen(
    [*twistd, "znoded", "--config=znoded.toml", "--admin=", f"--client=tcp:{port}:interface=127.0.0.1"],
    env={**os.environ, "PYTHONPATH": os.pathsep.join([".", os.environ.get("PYTHONPATH", "")])},
)
while subprocess.call(["znoded", "create", "/colour", "--hosts", f"127.0.0.1:{port}", "--timeout", "120"]):
    assert server.poll() is None
server.terminate()
server.wait()
assert sqlite3.connect("log.db").execute("SELECT 1 FROM lines WHERE text LIKE '%znode=/colour%'").fetchall()
