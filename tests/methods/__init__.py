"""Ways to test or measure that cover several packages."""
