"""The subcommands that show and operate a running cluster, mostly through a member's admin listener.

Most files hold the subcommand of their name. Start at `status.py`: `cluster_view.py` fetches the state of all servers
into a `ClusterView`, `address_checks.py` and `zones.py` look for risks in it, and `status.py` prints it.
`rebalance.py` runs the steps that `rebalance_plan.py` chooses, and `probe.py` is `znoded drill --probe`.
"""
