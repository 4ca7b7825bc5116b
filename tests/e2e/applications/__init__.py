"""One set of scenes for the producers and consumers of all languages. scripts/applications runs them."""
