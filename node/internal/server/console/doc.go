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
//
// # Pages
//
//   - A task's page shows its steps (50 to a page), children, files, log and live output. Retry and Fork
//     can start from a step. With more than 1,000 steps, click Follow live output.
//   - A task's cause is its innermost error, followed through failed steps and children to their traceback.
//   - A workflow's page names the effects in doubt among its children and grandchildren. It searches further
//     down below 16 of its unfinished descendants, and among the cluster's 1,000 newest unknown tasks.
//   - A count is exact, or shown as a lower bound. A history that may lack records says so.
//   - A long text search and a bulk action get no live updates.
//   - The overview omits a failed child once its parent has completed.
//   - A question with a string, boolean, number, enum or object schema gets matching form fields; any
//     other is answered as JSON.
//   - Data that a failed node makes unavailable is marked.
//
// # OIDC claims
//
// The groups claim holds one group name, or a list of them. By default, the token's name is the claim
// email if email_verified is true or "true", and otherwise sub. Both claims can be configured as a name or
// a path. If the ID token lacks a claim, the node requests userinfo, and rejects the sign-in if that fails
// or has another sub. If the claim is still missing, the node logs a warning.
//
// # Design decisions
//
//   - Console pages with the same view share one rendering. This reduces CPU use and allows more frequent updates.
//
// # Tests
//
//   - The console shows a backlog only to its fleet, and escapes the agents' text. Run
//     "go test -tags integration ./node/internal/server/clustertest -run Crew".
//   - The console shows user text as text, and offers each role only the forms that it may send. Run
//     "go test ./node/internal/server/console"; "go test -tags e2e ./node/internal/server/e2etest -run Browser".
//   - An operator retries one cause's workflows in Chromium while a node is killed. Run
//     "go test -tags e2e ./node/internal/server/e2etest -run IncidentInABrowser -orders 100000".
//   - Single sign-on maps groups to roles. Run "go test ./node/internal/server/console -run OIDC".
package console
