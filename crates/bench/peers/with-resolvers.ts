// Adds `Promise.withResolvers`, which Restate's SDK needs, to Node.js before version 22.

function withResolvers(): object {
  const resolvers = {};
  const promise = new Promise((resolve, reject) => Object.assign(resolvers, { resolve, reject }));
  return Object.assign(resolvers, { promise });
}

if (!("withResolvers" in Promise)) {
  Object.assign(Promise, { withResolvers });
}
