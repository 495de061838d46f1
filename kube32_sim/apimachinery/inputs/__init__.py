"""Read the files that users pass to us: `text` reads and decodes them, and `documents` and `pem` parse them."""
