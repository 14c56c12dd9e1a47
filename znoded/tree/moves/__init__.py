"""Moving a tenant between cells: where each tenant is, the commands of a move, and the copy."""
