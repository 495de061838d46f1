"""Remember the requests, Events and names that a cluster no longer shows, so that a test can assert on them."""
