"""Answer `--nodes-needed`: which are the fewest nodes with which all pods run, and perhaps survive a failure?"""
