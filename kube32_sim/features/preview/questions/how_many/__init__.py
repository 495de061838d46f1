"""Answer `--how-many`: how many more of these pods fit?"""
