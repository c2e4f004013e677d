package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/litellm"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client"
)

type credentialCmd struct {
	Put    credentialPutCmd    `cmd:"" help:"Store or replace a secret. An existing credential keeps the settings that you omit."`
	List   credentialListCmd   `cmd:"" help:"List credentials, without their secrets."`
	Get    credentialGetCmd    `cmd:"" help:"Show a credential's settings, without its secret."`
	Price  credentialPriceCmd  `cmd:"" help:"Show the price that applies to a model."`
	Remove credentialRemoveCmd `cmd:"" help:"Delete credentials."`
}

func (*credentialCmd) Help() string {
	return `A fleet's administrator can change and delete the credentials and budgets that are listed with fleet_managed: its own, and those stored with --fleet-managed. It can list the fleet's others, but a change fails with managed_by_cluster. It does not see those of another fleet or of none. Their names are rejected with name_taken, because names are unique in the cluster.

A fleet-managed credential can have any public origin. A private IP address or localhost must be on the host allowlist, which is checked on every call. Listing a host lets every fleet's administrator reach all its ports and read the responses.

A cluster administrator takes over a fleet-managed budget by setting it without --fleet-managed, and a credential by storing a new secret with --origin. The credential then drops the fleet's CA.`
}

type credentialPutCmd struct {
	apiFlags `embed:""`
	Name     string   `arg:"" help:"Credential name. Agents use http://NODE/v1/proxy/NAME as their base URL."`
	Preset   string   `enum:",anthropic,openai,google,bedrock,ollama" default:"" help:"Model provider preset: anthropic, openai, google, bedrock or ollama. Sets the API, origin, header, rules, built-in prices and --while registered. Use --origin for bedrock, ollama or a compatible service."`
	ModelAPI string   `name:"model-api" enum:",anthropic,openai,google,bedrock,ollama,other,none" default:"" help:"The origin's API, for metering: a preset's name, other, or none if it serves no models, so that only a budget's --calls and --open limit it. Default: the preset, or other if the credential has prices."`
	Origin   string   `placeholder:"URL" help:"The only origin that receives the secret, such as https://api.github.com. http:// needs an IP address or an allowlisted name."`
	Header   string   `placeholder:"TEXT" help:"Header that carries the secret, such as 'Authorization: Bearer @-'. The secret is read from standard input and replaces @-."`
	Allow    []string `placeholder:"RULE" help:"Allowed method (or *) and path, such as 'GET /repos/**'; repeatable. * matches within one path segment and ** matches the rest. Write %2F to allow an encoded slash. 'REDIRECT https://HOST' follows redirects to that origin without the secret."`
	Fleet    string   `help:"Restrict the credential to this fleet's tasks or registered agents. Default: the token's fleet."`
	Agent    []string `placeholder:"ID" help:"Agents allowed to use the credential; * is a wildcard. Default: all."`
	While    string   `enum:",task,registered,lease" default:"" help:"When an agent may use the credential: lease, only in calls that name a current lease; task (default), while it holds a task; or registered, at any time, as interactive agents require. registered works before registration if the token is restricted to an agent with the token's own name."`
	Price    []string `placeholder:"RULE" help:"Model price per million tokens, for budgets and costs: MODEL=IN/OUT or MODEL=IN/OUT/CACHED/WRITTEN. MODEL may contain * wildcards. API field: prices."`
	Prices   string   `placeholder:"FILE" help:"Model prices in the format of LiteLLM's model_prices_and_context_window.json. --price wins over them, and they win over the preset's. API field: price_table."`
	CA       string   `name:"ca" placeholder:"FILE" help:"CA certificates (PEM) for verifying the origin. Default: the nodes' system roots."`
	Keep     bool     `help:"Keep the stored secret. The origin and header must not change."`
	Replace  bool     `help:"Reset the settings that you omit to their defaults. This can widen access."`
	JSON     bool     `name:"json" help:"Print JSON."`

	Model     []string `env:"-" placeholder:"NAME" help:"Allowed model, with its dated versions; repeatable, and * is a wildcard. Default: all. API field: models."`
	DataClass []string `env:"-" placeholder:"CLASS" help:"Allowed data class of the calling task; repeatable. Default: all. API field: data_classes."`

	MCP bool `name:"mcp" env:"-" help:"The origin is an MCP server. Each tool call is admitted as the action NAME:TOOL. Only --replace removes this setting."`

	ResultClass  string   `env:"-" placeholder:"CLASS" help:"Data class of the origin's responses, which the calling task takes on. Only --replace removes this setting."`
	MaskArgument []string `env:"-" placeholder:"NAME" help:"Tool argument whose value is sent to the MCP server but not stored; repeatable. Matches at any depth and in any case. API field: masked_arguments."`

	FleetManaged bool `help:"Let the fleet's administrators change and delete the credential."`
}

func (*credentialPutCmd) Help() string {
	return `Changing the origin, header or CA requires the secret again. A new origin does not inherit the CA. --replace ("replace": true in the API) resets omitted settings to their defaults. Use it to remove a restriction. In an update without --replace, --preset only adds the built-in prices, and its origin and header must match.

With --model, every model that a request names must be allowed, including fallbacks and the models of tools. This includes free calls, such as token counts. Uploads, stored conversations, OpenAI's batches and unknown endpoints are refused, because their model is unknown. Reading, deleting or cancelling an object needs no model.

With --data-class, the task's class must be listed, and so must the sensitive classes of its ancestors and of the data that it has received. A call without a task API key or X-Quorate-Task must be allowed for every task that its caller holds, of at most 63.

"credential put" warns about a placeholder secret such as EMPTY, which would be replaced in ordinary text. Store a long random string instead.

With --mcp, see "quorate help mcp-servers". The proxy forwards POST with one JSON-RPC message, GET for a stream of events, and DELETE, as far as --allow permits them. It resumes a response's stream that the server closes early. It refuses batches, duplicate keys, unknown methods and members, compressed bodies, and Mcp-Method or Mcp-Name headers that disagree with the body. Rules see only tool calls, not the reading of resources and prompts. Budgets count requests, but not notifications, responses, subscriptions and GET. If the server asks for input, the approval stays valid for the next round with the same arguments. So it does if the server is unreachable, or rejects the request with a status such as 400, 404 or 429.

An exactly_once tool call with an unknown outcome blocks identical calls until a person resolves it. If one has succeeded without approval, its task cannot repeat it. Give planned repetitions, such as instalments, different arguments or their own tasks.

After a cancellation or a timeout, a handler may still run. For the lease's duration, and at least 10 minutes, its token's calls without a task API key or X-Quorate-Task therefore have that task's sensitive classes, and exactly_once calls are refused. This ends earlier if the handler reports an outcome. If the agent's node fails or restarts, it lasts 10 minutes at most.

Some origins read %2F as a path separator, which could bypass a rule. A path segment with %2F therefore matches only a pattern that contains %2F:

  - GET /api/v4/projects/team%2F*/issues: The issues of GitLab's projects below team.
  - GET /api/v4/projects/*%2F*/**: Everything in any project, without further encoded slashes.
  - GET /repos/**%2F**: Any remainder, with or without encoded slashes.

"..", empty segments and double encoding are always rejected.`
}

func (c *credentialPutCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	in := api.NewCredential{Name: c.Name, Origin: c.Origin, Header: c.Header, Allow: c.Allow, FleetID: c.Fleet, Agents: c.Agent, While: c.While, Prices: c.Price, Preset: c.Preset, ModelAPI: c.ModelAPI, Replace: c.Replace, FleetManaged: c.FleetManaged,
		Models: c.Model, DataClasses: c.DataClass, MCP: c.MCP, ResultClass: c.ResultClass, MaskedArguments: c.MaskArgument}
	if in.Header != "" && strings.Count(in.Header, api.SecretMark) != 1 {
		return usageError{errors.New("--header must contain @- once, in place of the secret; pass the secret on standard input, because other users can read command lines")}
	}
	if err := c.complete(ctx, cl, &in); err != nil {
		return err
	}
	if c.CA != "" {
		b, err := logins.ReadPEM(c.CA)
		if err == nil && len(b) == 0 { // an empty CA would select the system roots
			err = errors.New("the file is empty")
		}
		if err != nil {
			return usageError{fmt.Errorf("--ca: %w", err)}
		}
		in.CA = string(b)
	}
	if c.Prices != "" {
		var err error
		if in.PriceTable, err = readPriceTable(con, c.Prices); err != nil {
			return err
		}
	}
	if !c.Keep {
		var err error
		if in.Secret, err = readSecret(con); err != nil {
			return err
		}
	}
	v, err := putCredential(ctx, cl, in)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	if v.Warning != "" {
		say(con.err, "warning: %s\n", v.Warning)
	}
	if v.Advice != "" {
		say(con.err, "note: %s\n", v.Advice)
	}
	return say(con.out, "stored credential %s: agents call /v1/proxy/%s/… on any node instead of %s\n", v.Name, v.Name, v.Origin)
}

// complete applies the preset to a new credential and checks the required flags. When it updates an
// existing credential it does not apply the preset, which could overwrite stricter settings.
func (c *credentialPutCmd) complete(ctx context.Context, cl *client.Client, in *api.NewCredential) error {
	incomplete := func() bool { return in.Origin == "" || in.Header == "" || len(in.Allow) == 0 }
	if !c.Replace && (c.Preset != "" || incomplete()) {
		old, err := cl.Credential(ctx, c.Name)
		if err == nil {
			return c.checkPreset(old)
		}
		if e, ok := errors.AsType[*api.Error](err); !ok || e.Status != http.StatusNotFound {
			return err
		}
	}
	if in.ApplyPreset(); incomplete() {
		return usageError{errors.New("a credential needs --origin, --header and --allow")}
	}
	return nil
}

type credentialListCmd struct {
	clusterView `embed:""`
}

func (*credentialListCmd) Help() string {
	return `While an origin's rate limit holds calls back, "quorate credential list", "quorate credential get" ("holds" in the API), "quorate doctor" and the error show the model and the times. "quorate credential put" ends all holds of the credential. Use --keep if the secret is unchanged.

A call at the fallback price gets the response headers X-Quorate-Unpriced-Model and X-Quorate-Warning. "quorate credential list" and "get" name the unpriced models of today and yesterday. Under a money budget, so do "budget set", "budget list" and "doctor", which also warn if its credential has no prices at all.`
}

func (c *credentialListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Credentials(ctx)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	return printList(con.out, "NAME ORIGIN WHILE FLEET AGENTS PUT-AT PUT-BY STATE", v.Credentials, func(x api.Credential) []string {
		if x.MCP {
			x.Origin += " (MCP)"
		}
		return []string{x.Name, x.Origin, x.While, dash(x.FleetID), dash(strings.Join(x.Agents, ",")), x.PutAt.Format(time.RFC3339), dash(x.PutBy), cmp.Or(x.Problem, heldModels(x.Holds), x.PriceWarning, "ok")}
	})
}

type credentialGetCmd struct {
	clusterView `embed:""`
	Name        string `arg:"" help:"Credential name."`
}

func (*credentialGetCmd) Help() string {
	return `To call through the proxy with this credential, a client sends its task API key or its Quorate token:

  - in Authorization, as "Bearer TOKEN" or "token TOKEN" (OpenAI's SDK, Octokit);
  - as the Basic password, or the user name with an empty password (git, "curl -u");
  - in x-api-key, api-key, x-goog-api-key or private-token (Anthropic, Azure, Google, GitLab).

A task API key is refused once its lease has ended. With --while task, a token loses access within a second after its last task finishes. Calls in progress continue.`
}

func (c *credentialGetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Credential(ctx, c.Name)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	rows := [][]string{{"origin", v.Origin}, {"header", v.Header}, {"allow", strings.Join(v.Allow, ", ")}, {"while", v.While},
		{"fleet", dash(v.FleetID)}, {"agents", dash(strings.Join(v.Agents, ", "))}, {"put", fmt.Sprintf("%s by %s", v.PutAt.Format(time.RFC3339), dash(v.PutBy))},
		{"managed by", managedBy(v.FleetManaged)}}
	if v.MCP {
		rows = append(rows, []string{"MCP server", "tool calls are the actions " + v.Name + ":TOOL"})
	}
	if v.ResultClass != "" {
		rows = append(rows, []string{"result class", v.ResultClass})
	}
	if len(v.MaskedArguments) > 0 {
		rows = append(rows, []string{"masked arguments", strings.Join(v.MaskedArguments, ", ")})
	}
	if len(v.Models)+len(v.DataClasses) > 0 {
		rows = append(rows, []string{"models", cmp.Or(strings.Join(v.Models, ", "), "all")}, []string{"data classes", cmp.Or(strings.Join(v.DataClasses, ", "), "all")})
	}
	if rows = append(rows, priceRows(v)...); v.PriceWarning != "" {
		rows = append(rows, []string{"warning", v.PriceWarning})
	}
	if v.Problem != "" {
		rows = append(rows, []string{"problem", v.Problem})
	}
	for _, h := range v.Holds {
		rows = append(rows, []string{"held back", fmt.Sprintf("%s until %s (HTTP %d); next probe at %s", heldScope(h), h.Until.Format(time.RFC3339), h.Status, h.Probe.Format(time.RFC3339))})
	}
	return table(con.out, "name "+v.Name, rows)
}

func heldScope(h api.CredentialHold) string { return cmp.Or(h.Model, "calls without a model") }

// heldModels summarizes a credential's holds, or returns "".
func heldModels(holds []api.CredentialHold) string {
	if len(holds) == 0 {
		return ""
	}
	var names []string
	for _, h := range holds {
		names = append(names, heldScope(h))
	}
	return "held back: " + strings.Join(names, ", ")
}

type credentialRemoveCmd struct {
	apiFlags `embed:""`
	Name     []string `arg:"" help:"Credential names."`
}

func (c *credentialRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Name, "removed %s\n", cl.RemoveCredential)
}

// checkPreset rejects an update if the preset's origin or header differs from the stored credential's.
// Picking either of the two values could send the secret to the wrong service.
func (c *credentialPutCmd) checkPreset(old api.Credential) error {
	p := api.NewCredential{Preset: c.Preset}
	p.ApplyPreset()
	if p.Origin != "" && (c.Origin == "" && p.Origin != old.Origin || c.Header == "" && !strings.EqualFold(p.Header, old.Header)) {
		return usageError{fmt.Errorf("credential %s uses %s with the header %q, unlike the preset %s; omit --preset to keep them, or add --replace to reset all settings", old.Name, old.Origin, old.Header, c.Preset)}
	}
	return nil
}

// maxShownEntries limits the invalid entries of a price file that are listed.
const maxShownEntries = 10

// readPriceTable reads a file in LiteLLM's format, and reports the entries that it leaves out.
func readPriceTable(con console, name string) ([]string, error) {
	text, err := textfile.ReadFile(name)
	if err != nil {
		return nil, usageError{fmt.Errorf("--prices: %w", err)}
	}
	t, err := litellm.Parse(text)
	if err != nil {
		return nil, usageError{fmt.Errorf("--prices: %s: %w", name, err)}
	}
	for _, why := range t.Invalid[:min(len(t.Invalid), maxShownEntries)] {
		err = errors.Join(err, say(con.err, "warning: ignoring the price of %s\n", why))
	}
	return t.Rules, errors.Join(err, say(con.err, "read %d prices; ignored %d invalid entries and %d that are not priced by the token or the call\n", len(t.Rules), len(t.Invalid), t.Other))
}

// putCredential stores a credential. Nodes of earlier releases reject the field preset, and do not need it.
func putCredential(ctx context.Context, cl *client.Client, in api.NewCredential) (api.Credential, error) {
	v, err := cl.PutCredential(ctx, in)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "malformed_credential" && in.Preset != "" {
		in.Preset = ""
		return cl.PutCredential(ctx, in)
	}
	return v, err
}

// priceRows describes a credential's price settings, in order of precedence.
func priceRows(v api.Credential) (rows [][]string) {
	if name := cmp.Or(v.ModelAPI, v.Preset); name != "" {
		rows = append(rows, []string{"model API", name})
	}
	for _, rule := range v.Prices {
		rows = append(rows, []string{"price", rule})
	}
	if len(v.PriceTable) > 0 {
		rows = append(rows, []string{"price table", fmt.Sprintf("%d models", len(v.PriceTable))})
	}
	if v.Preset != "" {
		rows = append(rows, []string{"preset", v.Preset}, []string{"built-in prices", dash(v.BuiltInPrices)})
	}
	return rows
}

type credentialPriceCmd struct {
	clusterView `embed:""`
	Name        string `arg:"" help:"Credential name."`
	Model       string `arg:"" help:"Model name, as in a request or a response."`
}

func (*credentialPriceCmd) Help() string {
	return `A call is priced by the model in its response. The requested name is used instead if an earlier source has it, as with a rule for an Azure deployment, or if its entry adds a provider, such as azure/eu/. On Bedrock, the model in the path comes first. A stated cost wins over all prices.

The presets openai, anthropic and google each have the whole built-in table, also with --origin. So does a credential that has a preset's origin, or its header and rules.

The table includes the price changes that were announced by its date. Output limits come from LiteLLM 1.82.6 of 2026-03-22.

Any role can read an entry without a credential: GET /v1/prices?model=gpt-5, or Client.BuiltInPrice in Go. A crew prices its agents' tokens that way.

A name without a price of its own resolves to the name without its version or vendor prefix:

  - gpt-5-2025-08-07 or openai/gpt-5 resolves to gpt-5.
  - claude-sonnet-4-5-20250929 or claude-sonnet-4-5@20250929 resolves to claude-sonnet-4-5.
  - claude-3-5-haiku-latest resolves to claude-3-5-haiku.
  - models/gemini-2.0-flash-001 resolves to gemini-2.0-flash.
  - ft:gpt-4o-mini-2024-07-18:acme::abc resolves to ft:gpt-4o-mini-2024-07-18, never the cheaper base model.
  - bedrock/us.anthropic.MODEL or the ARN of that inference profile resolves to us.anthropic.MODEL.
  - global.anthropic.MODEL resolves to anthropic.MODEL.

A Bedrock name keeps its region, such as us., because regions have their own prices.

A price file is read as follows:

  - input_cost_per_request, output_cost_per_request and input_cost_per_query are charged once per call.
  - An entry such as groq/llama-3.3-70b-versatile also prices the name without the provider. If several providers have that name, the one in the origin's host name wins, then an entry without a provider. Otherwise their prices must agree.`
}

func (c *credentialPriceCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.ModelPrice(ctx, c.Name, c.Model)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	source := map[string]string{api.PriceFromRule: "--price", api.PriceFromTable: "--prices", api.PriceFromBuiltIn: "the built-in table (" + v.BuiltIn + ")",
		api.PriceFromFallback: "the fallback, because it has no price"}[v.Source]
	if err := table(con.out, "model "+v.Model, [][]string{{"source", source}, {"rule", v.Rule}}); err != nil {
		return err
	}
	err = errors.Join(say(con.out, "\n"), printList(con.out, "PER-MILLION-TOKENS INPUT OUTPUT CACHE-READ CACHE-WRITE CACHE-WRITE-1H", v.Rates, func(r api.TokenRates) []string {
		row := []string{r.ServiceTier}
		if r.AboveTokens > 0 {
			row[0] = strings.TrimSpace(fmt.Sprintf("%s above %d", r.ServiceTier, r.AboveTokens))
		} else if r.ServiceTier == "" {
			row[0] = "standard"
		}
		for _, money := range []float64{r.Input, r.Output, r.CacheRead, r.CacheWrite, r.CacheWrite1h} {
			row = append(row, fmt.Sprintf("%.15g", money))
		}
		return row
	}))
	if v.Warning != "" {
		return errors.Join(err, say(con.err, "warning: %s\n", v.Warning))
	}
	return err
}
