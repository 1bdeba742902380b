"""The calls outside the session: lookups, listings, controls and event streams."""
