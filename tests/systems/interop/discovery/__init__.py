"""Service discovery between Python and Curator."""
