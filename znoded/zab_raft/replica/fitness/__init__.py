"""Which members are fit to lead and to serve: one report from each, and one ranking of them."""
