"""`znoded rollout`: the part of a roll-out that runs on the operator's machine."""
