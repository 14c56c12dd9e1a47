"""The bugs that the simulations must find. A test applies one with `planted("znoded", *BUGS[name])`.

They are no `Target` of `make mutants`: they test the simulations' checks, and need not remove a guard.
"""
