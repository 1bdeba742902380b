"""Messages with all kinds of parts, for a route with the option `parts`."""
