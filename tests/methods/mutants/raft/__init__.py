"""Mutants of Raft: the core, membership, who may vote, healing, catch-up and the agreement of replicas."""
