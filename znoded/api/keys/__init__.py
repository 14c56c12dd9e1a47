"""The handlers that read and write keys, and those that create, renew and close sessions.

A handler takes the validated fields of a request and returns those of the response. A read looks at the member's tree
or history, after a read barrier if it is linearizable. A write becomes one transaction in the log, except for a
recursive delete, which `subtree_delete` splits into many.

Begin with `Operations` in operations.py.
"""
