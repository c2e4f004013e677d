// Package console implements the web console.
//
// Pages are rendered on the server from the cluster's current state, and the URL holds all page
// state. Forms run the same operations as the other APIs, so the same roles, limits and audit log
// apply. JavaScript adds live updates, live output and keyboard shortcuts, but no page requires it.
//
// The browser sends its token in a cookie scoped to /ui/. Package web rejects cross-site requests
// before they reach the console.
//
// A section that fails to load shows an error in its place, so an empty list always means that
// there are no items.
package console
