"""Generates mutants mechanically, and runs each against the tests of `make test` that reach its line.

`reach` records which test runs which line, `operators` makes the mutants, and `trial` tries each in a `sandbox`.
mutmut and cosmic-ray do not choose tests by the lines that a forked or killed server has run, and know no types.
"""
