"""Filter, score and post-filter plugins. `scheduler.framework` defines their signatures."""
