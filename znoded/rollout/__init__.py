"""Plans a roll-out from the machines' facts, the live membership and cluster.toml. Pure."""
