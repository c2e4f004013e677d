// Package ops declares API operations and checks access to them.
//
// Each service declares its operations in its ops.go with [Declare]: a name, an HTTP route, a
// [Scope], an access [Rule] and a handler. Package catalog lists the services. The HTTP routes, the
// OpenAPI document and the generated client methods are built from these declarations.
//
// Every server runs an operation through [Op.Call], which checks the caller's roles and then the
// rule. A check that cannot find what it looks for rejects the request.
//
// The input type of an operation determines how a request is decoded:
//
//   - [None]: there is no input.
//   - string: the route's only path parameter.
//   - A struct with path or query tags: those parameters, and the body in the field Body.
//   - Any other struct: the body. The path parameters {name} and {fleet} set its Name and FleetID.
//
// A body's By field is set to the caller's name, unless an unauthenticated caller supplies one.
//
// # Add an operation
//
// An operation is declared once. Its HTTP route, parameter checks, access check, OpenAPI entry and Go client method
// come from that declaration, and Node needs no new method.
//
// Step 1: Put the request and response types into node/api. The tags json, doc and enum become the OpenAPI schema; a
// field without omitempty is required. A filter's fields have query tags.
//
// Step 2: Write the method in the feature's package below node/internal. It validates every field and limit before it
// changes anything. api.CallerOf returns the caller.
//
// Step 3: Declare it in that package's ops.go, then run "go generate ./node/internal/server/catalog":
//
//	_ = ops.Declare(Ops, "put_gate", "PUT /v1/gates/{name}", "Create or update a quality gate.",
//		ops.Operate, ops.ClusterWide, (*Quality).Put, ops.Client("PutGate"))
//
// Step 4: Add a command to cmd/quorate if people need one. A new noun also needs an entry in cli.go and in
// commandGroups.
//
// Step 5: Call it in node/internal/server/clustertest/web_openapi_calls_test.go, which checks every operation's
// response against the OpenAPI document.
//
// The scope selects the roles; ops.Operate requires the admin role. The rule after it is mandatory, and states how
// the operation finds its fleet. A token that is restricted to one fleet is treated as follows:
//
//   - ops.ClusterWide: Gets 403.
//   - ops.InFleet("FleetID"): The field defaults to the token's fleet; another fleet gets 403.
//   - ops.IntoFleet("FleetID"): The same for a write, where an empty field means the fleet "default" rather than all
//     fleets.
//   - ops.OfLeasedTask("ID"): Like ops.OfTask, but also admits the agents of the fleet's pools.
//   - ops.OfTask("ID"): Gets 404 unless the task is in its fleet.
//   - ops.Of("ID", ops.AgentVisible): The same for an agent. ops.Visible builds such a lookup for any other object.
//   - ops.Checked(f): f inspects or narrows the input. It must return every lookup error.
//   - ops.ByHandler: The handler confines itself with api.CallerOf(ctx).Sees.
//
// Append .As("AgentID") if the caller acts as an agent, and combine rules with .And.
//
//   - The handler's input is ops.None, a string (the path parameter), a body, a filter, or a struct with path and
//     query tags and a Body field. ops.NoInput, ops.NoOutput, ops.WithID and ops.WithWait adapt other signatures.
//   - ops.Client generates the client method. Omit it and write the method by hand if the call waits, streams or
//     needs an idempotency key.
//   - MCP, A2A, /wwa and the console call an operation as "tasks.GetOp.Call(ctx, table, input)", which checks the
//     role and the rule.
//   - "go test -tags integration ./node/internal/server/catalog" runs every operation with its own and another fleet's
//     tokens. Add a
//     new kind of object or a new required field to the fixture in fixture_test.go there.
//
// # Add a kind to apply and export
//
// Declare the kind in a manage.go beside its operations. "quorate apply", --dry-run, --prune and "quorate export"
// need no other code:
//
//	var _ = ops.Manage(Ops, ops.Kind[api.NamedGate]{
//		Name: "gate", Order: ops.OrderMiddle, Key: []string{"name"}, ReadOnly: []string{"put_at"},
//		List: ops.Listed("list_gates", func(l api.GateList) []api.NamedGate { return l.Gates }),
//		Put:  "put_gate", Remove: "remove_gate",
//	})
//
// The declaration has these rules:
//
//   - The type's JSON fields are the fields in a file, and fleet_id names the owner. List status fields in ReadOnly;
//     otherwise every run reports a change.
//   - Put must replace the whole object, and List must return it in a form that Put accepts. For a kind with a
//     secret, set Secret and StoredSecret.
//   - Validation runs your handlers on a second set of services, whose router holds a copy of the control shard
//     (Router.Sandbox). A handler must therefore change state only through the router.
//   - Add an object to everything in node/internal/admin/clustertest/apply_test.go, and regenerate the reference
//     pages.
package ops
