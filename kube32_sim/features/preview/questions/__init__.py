"""Answer each question of `preview`, mostly by changing the copy of the cluster as a user would."""
