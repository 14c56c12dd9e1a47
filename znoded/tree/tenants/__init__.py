"""The replicated part of tenants: top-level znodes with a policy of roles, quotas, rates and secret scanning.

`policy` parses the JSON in /zookeeper/tenants/NAME. Start with `state`, which holds the active policies, counts usage
and checks roles. A write then passes `writes`, which enforces quotas and calls the secret `scanner`. Rates and watch
quotas are enforced outside the tree, in `znoded.tenants`.
"""
