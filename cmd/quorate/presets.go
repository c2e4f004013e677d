package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// presets are credential templates for model providers. They apply whenever an agent is registered,
// because an agent needs its model before it can take a task.
var presets = map[string]api.NewCredential{
	"anthropic": {Origin: "https://api.anthropic.com", Header: "x-api-key: @-", Allow: []string{"POST /v1/messages/**", "GET /v1/models/**"}, While: api.WhileRegistered},
	"openai": {Origin: "https://api.openai.com", Header: "Authorization: Bearer @-", While: api.WhileRegistered,
		Allow: []string{"POST /v1/responses/**", "GET /v1/responses/**", "POST /v1/chat/completions", "POST /v1/embeddings", "GET /v1/models/**"}},
	"google": {Origin: "https://generativelanguage.googleapis.com", Header: "x-goog-api-key: @-", Allow: []string{"POST /v1beta/models/**", "GET /v1beta/models/**"}, While: api.WhileRegistered},
}

// preset fills unset fields of in from the selected preset.
func (c *credentialPutCmd) preset(in *api.NewCredential) {
	p := presets[c.Preset]
	in.Origin = cmp.Or(in.Origin, p.Origin)
	in.Header = cmp.Or(in.Header, p.Header)
	in.While = cmp.Or(in.While, p.While)
	if len(in.Allow) == 0 {
		in.Allow = p.Allow
	}
}

// checkPreset rejects an update whose preset contradicts the stored origin or header. Either choice
// could send the secret to the wrong service.
func (c *credentialPutCmd) checkPreset(old api.Credential) error {
	p, ok := presets[c.Preset]
	if ok && (c.Origin == "" && p.Origin != old.Origin || c.Header == "" && !strings.EqualFold(p.Header, old.Header)) {
		return usageError{fmt.Errorf("credential %s uses %s with the header %q, unlike the preset %s; omit --preset to keep them, or add --replace to reset all settings", old.Name, old.Origin, old.Header, c.Preset)}
	}
	return nil
}
