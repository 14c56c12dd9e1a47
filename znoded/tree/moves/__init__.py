"""The replicated part of moving a tenant from a source cluster to a target cluster.

Start with `state`, which has the phases and each tenant's move record. `commands` applies the steps from the log. At
the source, `copy` serializes the tenant into pieces. `znodes` loads them at the target, and later purges the source.
`znoded.cli.tenants.mover` decides the order of the steps.
"""
