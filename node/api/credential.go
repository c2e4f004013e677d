package api

import (
	"cmp"
	"time"
)

// SecretMark is the placeholder for the secret in a credential's header.
const SecretMark = "@-"

// NotSentHeader marks the response of a stopping node to a proxied call. The origin did not receive the call,
// so it is safe to send it to another node.
const NotSentHeader = "X-Quorate-Not-Sent"

// Conditions under which an agent may use a credential.
const (
	WhileTask       = "task"       // while it holds a task
	WhileRegistered = "registered" // while it is registered
	WhileLease      = "lease"      // only in calls that name one of its current leases
)

// NewCredential is a request to store a secret that agents can use through the proxy but cannot
// read. If the credential exists, omitted settings keep their stored values unless Replace is set.
type NewCredential struct {
	Name    string   `json:"-"`
	Origin  string   `json:"origin,omitempty" doc:"Required for a new credential. The only origin that the secret is sent to: https://HOST, or http:// with an IP address or an allowlisted host"`
	Header  string   `json:"header,omitempty" doc:"Required for a new credential. Header that carries the secret, with @- as its placeholder, for example Authorization: Bearer @-"`
	Secret  string   `json:"secret,omitempty" doc:"Encrypted with the cluster key and never returned. Defaults to the stored secret if origin and header are unchanged"`
	Allow   []string `json:"allow,omitempty" doc:"Required for a new credential. Allowed requests, each a method and a path pattern such as GET /repos/**; * matches one segment and ** matches the rest. A segment with an encoded slash matches only a pattern with %2F. REDIRECT https://HOST follows redirects to that origin without the secret"`
	FleetID string   `json:"fleet_id,omitempty" doc:"Restricts use to this fleet's tasks, or to agents registered in it"`
	Agents  []string `json:"agents,omitempty" doc:"IDs of the agents that may use it, which may contain * wildcards; default all agents"`
	While   string   `json:"while,omitempty" enum:"task,registered,lease" doc:"task (default): usable while the agent holds a task; registered: usable while it is registered; lease: usable only in calls that name a current lease, with a task API key or X-Quorate-Task"`
	Prices  []string `json:"prices,omitempty" doc:"Model prices per million tokens, for budgets and cost reports, as MODEL=IN/OUT/CACHED/WRITTEN; MODEL may contain * wildcards, and the last two prices are optional. The first match wins. docs/reference/price-rules.md lists further options"`
	CA      string   `json:"ca,omitempty" doc:"PEM CA certificates for verifying the origin; defaults to each node's system roots"`
	Replace bool     `json:"replace,omitempty" doc:"Reset omitted settings to their defaults. Otherwise an existing credential keeps them"`
	By      string   `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`

	FleetManaged bool `json:"fleet_managed,omitempty" doc:"Let the fleet's administrators change and delete it. Always true if one of them makes the request. An update that keeps the secret and the fleet also keeps this setting"`

	ModelAPI   string   `json:"model_api,omitempty" enum:"anthropic,openai,google,bedrock,ollama,other,none" doc:"API of the origin. A model call without readable usage is charged an estimate; with none, calls cost no money or tokens. Defaults to the preset, or to other if the credential has prices"`
	Preset     string   `json:"preset,omitempty" enum:"anthropic,openai,google,bedrock,ollama" doc:"Model provider whose API and built-in prices apply; defaults to the provider of the origin. It sets no other field"`
	PriceTable []string `json:"price_table,omitempty" doc:"Prices by exact model name, in the syntax of prices. They apply if none of prices matches, and win over the built-in prices"`

	Models      []string `json:"models,omitempty" doc:"Allowed models, which may contain * wildcards; default all. A call whose model cannot be determined is refused, unless it reads, deletes or cancels an object"`
	DataClasses []string `json:"data_classes,omitempty" doc:"Allowed data classes of the calling task; default all. A call without a task or a class is refused"`

	MCP bool `json:"mcp,omitempty" doc:"The origin is an MCP server. The proxy admits each tool call as the action CREDENTIAL:TOOL, and refuses messages that it cannot classify. Only replace removes this setting"`

	ResultClass     string   `json:"result_class,omitempty" doc:"Data class of the origin's responses, which the calling task takes on. Only replace removes this setting"`
	MaskedArguments []string `json:"masked_arguments,omitempty" doc:"Names of tool arguments whose values are sent to the MCP server but not stored. Requires mcp"`
}

// Credential is a stored credential without its secret.
type Credential struct {
	Name    string    `json:"name"`
	Origin  string    `json:"origin"`
	Header  string    `json:"header"`
	Allow   []string  `json:"allow"`
	FleetID string    `json:"fleet_id,omitempty"`
	Agents  []string  `json:"agents,omitempty"`
	While   string    `json:"while"`
	Prices  []string  `json:"prices,omitempty"`
	CA      string    `json:"ca,omitempty"`
	PutBy   string    `json:"put_by,omitempty"`
	PutAt   time.Time `json:"put_at"`
	Problem string    `json:"problem,omitempty" doc:"Reason that the responding node cannot use the credential"`

	Holds   []CredentialHold `json:"holds,omitempty" doc:"Models whose calls are held back because the origin asked clients to back off"`
	Warning string           `json:"warning,omitempty" doc:"A likely mistake in the request, in the response to a put"`
	Advice  string           `json:"advice,omitempty" doc:"A recommended stricter setting, in the response to a put"`

	FleetManaged bool `json:"fleet_managed,omitempty" doc:"The fleet's administrators may change and delete it"`

	ModelAPI       string   `json:"model_api,omitempty" doc:"Omitted unless it was set explicitly"`
	Preset         string   `json:"preset,omitempty"`
	PriceTable     []string `json:"price_table,omitempty"`
	BuiltInPrices  string   `json:"built_in_prices,omitempty" doc:"Date and origin of the preset's prices"`
	UnpricedModels []string `json:"unpriced_models,omitempty" doc:"Models that were called today or yesterday and have no price"`
	PriceWarning   string   `json:"price_warning,omitempty" doc:"Describes the unpriced models and the remedy"`

	Models      []string `json:"models,omitempty"`
	DataClasses []string `json:"data_classes,omitempty"`

	MCP bool `json:"mcp,omitempty" doc:"The origin is an MCP server, whose tool calls are admitted as actions"`

	ResultClass     string   `json:"result_class,omitempty"`
	MaskedArguments []string `json:"masked_arguments,omitempty"`
}

// CredentialHold describes calls that are held back because their origin asked clients to back off.
type CredentialHold struct {
	Model  string    `json:"model,omitempty" doc:"Omitted for the calls that name no model"`
	Status int       `json:"status" doc:"HTTP status of the origin's response"`
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until" doc:"End of the delay that the origin asked for"`
	Probe  time.Time `json:"next_probe_at" doc:"The first call after this time goes to the origin, and ends the hold if it succeeds"`
}

// CredentialList is the response to GET /v1/credentials.
type CredentialList struct {
	Credentials []Credential `json:"credentials"`
}

// presets are credential templates for model providers. An agent may use these credentials as long as it is
// registered, even without a task, because it has to call its model before it can take a task.
var presets = map[string]NewCredential{
	"anthropic": {Origin: "https://api.anthropic.com", Header: "x-api-key: @-", Allow: []string{"POST /v1/messages/**", "GET /v1/messages/batches/**", "GET /v1/models/**"}, While: WhileRegistered},
	"openai": {Origin: "https://api.openai.com", Header: "Authorization: Bearer @-", While: WhileRegistered,
		Allow: []string{"POST /v1/responses/**", "GET /v1/responses/**", "POST /v1/chat/completions", "POST /v1/embeddings", "GET /v1/models/**"}},
	"google": {Origin: "https://generativelanguage.googleapis.com", Header: "x-goog-api-key: @-", While: WhileRegistered,
		Allow: []string{"POST /v1beta/models/**", "GET /v1beta/models/**", "POST /v1/models/**", "GET /v1/models/**", // the SDKs differ in their default version
			"POST /v1*/interactions", "POST /v1*/interactions/*/cancel", "GET /v1*/interactions/*", "GET /v1*/batches/**", "POST /v1*/batches/*:cancel"}},
	"bedrock": {Header: "Authorization: Bearer @-", While: WhileRegistered, Allow: []string{"POST /model/*/*", "POST /model/*%2F*/*"}}, // an ARN has a slash
	"ollama": {Header: "Authorization: Bearer @-", While: WhileRegistered,
		Allow: []string{"POST /api/chat", "POST /api/generate", "POST /api/embed*", "POST /api/show", "GET /api/*", "POST /v1/**", "GET /v1/models/**"}},
}

// ApplyPreset fills the unset fields from the preset that the credential names.
func (in *NewCredential) ApplyPreset() {
	p := presets[in.Preset]
	in.Origin = cmp.Or(in.Origin, p.Origin)
	in.Header = cmp.Or(in.Header, p.Header)
	in.While = cmp.Or(in.While, p.While)
	if len(in.Allow) == 0 {
		in.Allow = p.Allow
	}
}
