"""One router for the HTTP listeners of operators: routes, access rules, errors, limits, downloads, and reads."""
