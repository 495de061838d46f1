"""The Job controller: pod creation, backoff, failure policies and completion."""
