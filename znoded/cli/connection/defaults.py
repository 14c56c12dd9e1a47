"""Where a command looks for its cluster, and how long it waits, if no option says so."""

DEFAULT_HOSTS = "127.0.0.1:2181"
DEFAULT_URL = "http://127.0.0.1:8080"
#: The configuration of a server that is installed on this machine.
INSTALLED = "/etc/znoded/znoded.toml"
TIMEOUT_S = 10.0
