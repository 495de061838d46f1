"""Apply manifests to the copy, which is one step of a plan, and describe what that has done."""
