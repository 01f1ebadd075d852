"""Opens the database, and changes it when this head forms, joins or leaves a cluster."""
