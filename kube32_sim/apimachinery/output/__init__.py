"""Format the text that we show to users."""
