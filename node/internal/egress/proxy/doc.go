// Package proxy forwards agents' HTTP calls and adds a secret that the agents never see.
//
// [Proxy.Serve] handles calls to /v1/proxy/NAME/PATH. It checks that the caller's agent may use the
// credential and that the credential allows the method and path. It then strips the caller's own
// credentials, adds the secret and streams in both directions. Only a model request is read first, for
// its quote; package metering determines that and the charge.
//
// A secret is sent only to the credential's origin. The proxy follows a redirect to another origin only
// if a rule allows it, and without the secret. Host names must resolve to public addresses unless they are on
// the allowlist.
//
// If an origin asks clients to back off, all nodes hold back the calls for that model until a probe succeeds.
// A [Drain] lets calls finish before a node stops.
//
// Calls are recorded in the audit log in batches.
// These audit records are written twice a second, and recovered after a crash.
//
// # Attribution
//
// A call belongs to the lease that its task API key or X-Quorate-Task names (named_task.go). For a call that names none,
// authorize.go and held.go find a task that entitles it, leases.go lists all tasks whose controls apply, ambiguous.go
// refuses it if their limits differ, and payer.go decides which task its record names.
//
// # MCP servers
//
// If a credential declares an MCP server, the proxy reads each message whole, and package mcpwire classifies it
// (mcp.go). A tool call becomes a declared action: tool_creator.go finds its creator, tool_admit.go and
// tool_approval.go declare it, and tool_settle.go renews its lease and reports its outcome. No byte of a tool call is
// sent before its action has a lease. A call that names no task also takes the sensitive classes of the tasks that its
// agent has recently lost (tool_revoked.go, tool_revoked_log.go).
//
// mcp_response.go finds the outcome in the server's response, and mcp_stream.go resumes a stream that the server closes.
// If the outcome arrives in a later request, any node can settle the action (tool_detach.go).
//
// # Headers and bodies
//
// The proxy removes every header and query parameter that contains the token. It forwards other parameters, and headers
// with underscores, unless they spell a header that the proxy removes or sets. It also removes X-Forwarded-* headers,
// and cookies in both directions. If a response contains the secret, the proxy replaces it with asterisks. To find it,
// the proxy decodes gzip, deflate, zstd and, except in a slim build, Brotli. It rejects other encodings.
//
// URLs of the origin in the headers Link, Location, Content-Location, Operation-Location and X-Goog-Upload-URL are
// rewritten to lead through the proxy. Other URLs, such as a foreign Location in a 201 response, and URLs in bodies are
// unchanged. A reverse proxy should set X-Forwarded-Host and X-Forwarded-Proto, and X-Forwarded-Prefix if it adds a
// path prefix. "quorate local" sets the first two. Behind nginx with default settings, links are relative.
//
// # Redirects to other origins
//
//   - Only downloads are followed: GET, HEAD, and status 303. Each of at most five redirects needs a rule.
//   - The target gets no secret, no token and no body. Of the caller's headers it gets only Accept, Range, User-Agent,
//     If-Range, If-None-Match and If-Modified-Since.
//   - A target whose URL contains the secret is refused.
//   - The target's certificate is checked against the system CAs, and its address like an origin's.
//
// # Rate limits of the origin
//
// The proxy, webhooks and remote agents read errors by one rule:
//   - Status 429 means that the server did nothing.
//   - The delay is that of Retry-After, or else the one in a 429's body, such as Google's retryDelay.
//   - A 429 or 5xx response with a delay is a shared limit. Without a delay, it affects only its own request, and
//     defers that request's task if the task then fails. The proxy defers it for 5 to 30 s, longer as the limit lasts.
//   - A 429 for an unpaid account, a spend cap or an oversized request is no rate limit, and holds nothing back.
//
// A shared limit starts a hold. Calls that name no model share one hold. The probe is the first call after a delay of
// up to a minute, or one call every 30 s during a longer delay. A probe is an ordinary call. The hold ends when the
// origin answers it with neither a shared limit nor 5xx. After the delay, it also ends if the origin has not rejected
// the probe within 5 s. Holds are kept in memory. A node that has restarted learns of one from its next call or another
// node's probe.
//
// docs/reference/outcomes.md#budgets-and-rate-limits says how a hold affects calls and their tasks.
//
// # Outages and timeouts
//
// A model call's provider is unavailable if package outage says so of its response or connection, or if an error event
// arrives before any output. The caller gets the error, and a retryable failure of its task or of a map item is deferred.
//
// An MCP request counts like a model call if it has certainly run no tool. Its response then has the header Quorate-Wait,
// as has that of a tool call for whose approval its task can wait; see ledger/task/tool_requests.go. The header also marks
// the proxy's own refusals that end by themselves or by "quorate resume" (tool_wait.go). A caller can ask whether
// a refusal still applies (wait_check.go).
//
// A call that ends early, and is charged or may have run a tool, is interrupted. That is no outage: its attempt's failure
// counts even if the worker reports one, unless another call of that attempt has met one. A stream can fail after its
// headers, so an SDK learns of an interruption from a renewal of its lease, before it lets a step wait.
//
// The header Quorate-Outage tells the caller whether an error is an outage. The proxy sets it on its own errors, and on
// an origin's whose status suggests the opposite, such as a spend cap (spend_cap.go). It removes an origin's header of that name.
//
// A call has no time limit but the caller's. TCP keep-alive and HTTP/2 pings detect a dead connection.
//
// # Draining
//
// When --call-drain ends, the node aborts the remaining calls, records the costs of all, and exits within a few
// seconds. A second signal ends the process at once.
//
// During the drain the node keeps its leases and shards, fails /readyz, and rejects new calls with 503 draining before
// they reach the origin. "quorate local" and gateways send such a call to another node if its body has a known size of
// at most 4 MiB.
//
// # Tests
//
//   - A 429 holds back one model until a probe succeeds. A stopping node finishes and records its calls. Run
//     "go test -tags integration ./node/internal/egress/clustertest -run 'RateLimit|StopLets'".
//   - An egress proxy does not weaken the address check. A redirect's target gets no secret. Run
//     "go test -tags integration ./node/internal/egress/dial ./node/internal/egress/clustertest -run
//     'EgressProxy|Redirects'".
//   - An MCP server receives only the tool calls that the rules allow, and one call for each approval. Run
//     "go test -tags integration ./node/internal/egress/clustertest -run MCP".
//   - Octokit, git and standardwebhooks work unchanged. Run ".ci/run interop".
//   - Agents never see a credential's secret. Run
//     "go test -tags integration,e2e ./node/internal/egress/e2etest ./node/internal/egress/clustertest -run Credentials".
//   - A compressed response is redacted and charged, or rejected. Run
//     "go test -tags integration ./node/internal/egress/clustertest -run EncodedResponses".
package proxy
