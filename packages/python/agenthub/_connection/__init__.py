"""The connection to a broker (`Link`), and the session that outlasts it (`Session`)."""
