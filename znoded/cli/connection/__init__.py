"""How subcommands reach a server: through a client port with Kazoo, or through an admin listener."""
