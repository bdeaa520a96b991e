"""What the route and the workers share: start-up, and a function's use of its database."""
