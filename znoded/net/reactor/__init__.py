"""The reactor: which one runs, its types, and how work shares its iterations."""
