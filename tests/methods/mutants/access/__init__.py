"""Mutants of access: logins, ACLs, and who may use a new znode."""
