"""Mutants: the code without one of its guards, which the tests have to notice."""
