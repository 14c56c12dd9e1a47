"""Authentication of clients, operators and peers, and the audit log.

A login yields identities, (scheme, id) pairs that the tree checks against ACLs. Start at `auth.py`, which handles
logins on the client port through `sasl.py` and `kerberos.py`; `tls.py` derives identities from certificates.
`operator.py` and `viewer.py` authenticate admin requests. `logins.py` has the rules that all listeners share.
"""
