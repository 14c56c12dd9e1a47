"""The planner of roll-outs, driven by a random operator against a model of machines and clusters."""
