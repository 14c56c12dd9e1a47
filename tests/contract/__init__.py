"""What users are promised: the manual, the lock contract, stored data and upgrades."""
