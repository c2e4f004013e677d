//go:build e2e

package thresholds

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
)

func resourceThresholds() []threshold {
	return []threshold{
		{"handoff context", 64 * kib, "context_overflow", offerHandoff},
		{"message", 8 * kib, "invalid_message", within(8*kib, sendMessage)},
		{"manifest", 64 * kib, "invalid_manifest", within(64*kib, registerManifest)},
		{"gate", 64 * kib, "payload_too_large", within(64*kib, putGate)},
		{"rule pack", 256 * kib, "rule_pack_invalid", addRulePack},
		{"reserved path", kib, "invalid_reservation", func(u *user, n int) error { return reserve(u, text(n), "edit") }},
		{"reservation reason", kib, "invalid_reservation", func(u *user, n int) error { return reserve(u, "main.go", text(n)) }},
		{"pitfall fix", kib, "invalid_pitfall", reportPitfall},
		{"webhook URL", 2 * kib, "invalid_webhook", callWebhook},
	}
}

// within adapts try to a limit that also counts fields that the node adds. It leaves room for them at the limit, and
// none above it.
func within(limit int, try func(*user, int) error) func(*user, int) error {
	return func(u *user, n int) error {
		if n <= limit {
			n -= 512
		}
		return try(u, n)
	}
}

func offerHandoff(u *user, n int) error {
	l, receiver := u.lease(), u.name+"-receiver"
	u.register(receiver)
	notes := text(n - len(`{"task_description":""}`))
	offer := l.with(object{"task_id": l.id, "to_agent": receiver, "context": object{"task_description": notes}})
	var handoff struct {
		ID string `json:"handoff_id"`
	}
	if err := u.call("POST", "/v1/handoff", offer, &handoff); err != nil {
		return err
	}
	return u.finds("/v1/handoff/"+handoff.ID, notes)
}

func sendMessage(u *user, n int) error {
	receiver := u.name + "-receiver"
	u.register(u.name)
	u.register(receiver)
	envelope := object{
		"sender":    object{"agent_id": u.name},
		"recipient": object{"agent_id": receiver},
		"message":   object{"intent": "notify", "payload": object{"text": text(n)}},
	}
	return u.stores("/v1/messages", envelope, "/v1/agents/"+receiver+"/inbox?wait=60s", text(n))
}

func registerManifest(u *user, n int) error {
	manifest := object{"agent_id": u.name, "capabilities": []string{u.name + ":x"}, "metadata": object{"notes": text(n)}}
	return u.stores("/v1/agents/register", manifest, "/v1/agents/"+u.name, text(n))
}

func putGate(u *user, n int) error {
	gate := object{"capability": u.name + ":x", "schema": object{"type": "object", "description": text(n)}}
	if err := u.call("PUT", "/v1/gates/"+u.name, gate, nil); err != nil {
		return err
	}
	return u.finds("/v1/gates", text(n))
}

func addRulePack(u *user, n int) error {
	rules := "pack: " + u.name + `
version: 1.0.0
rules:
  - id: ticket
    trigger: {verbs: ["export:*"]}
    validations: [{field: input.ticket, type: string}]
    on_violation: refuse
    message: an export names its ticket
# `
	comment := text(n - len(rules))
	return u.stores("/v1/compliance/packs", object{"text": rules + comment}, "/v1/compliance/packs/"+u.name+"@1.0.0", comment)
}

func reserve(u *user, path, reason string) error {
	u.register(u.name)
	list := "/v1/reservations?agent_id=" + u.name
	reservation := object{"agent_id": u.name, "repository": u.name, "paths": []string{path}, "reason": reason}
	if err := u.stores("/v1/reservations", reservation, list, path); err != nil {
		return err
	}
	return u.finds(list, reason)
}

func reportPitfall(u *user, n int) error {
	u.register(u.name)
	fix := strings.Repeat("retry ", n)[:n] // random text would be redacted as a secret
	return u.stores("/v1/pitfalls", object{"agent_id": u.name, "tool": u.name, "error": "timeout", "fix": fix}, "/v1/pitfalls?tool="+u.name, fix)
}

func callWebhook(u *user, n int) error {
	u.must(u.call("PUT", "/v1/webhook_hosts/127.0.0.1", object{}, nil))
	routes := http.NewServeMux()
	receiver := httptest.NewServer(routes)
	defer receiver.Close()
	path := "/" + text(n-len(receiver.URL)-1)
	routes.HandleFunc(path, func(http.ResponseWriter, *http.Request) {})
	if err := u.call("PUT", "/v1/webhooks/"+u.name, object{"url": receiver.URL + path, "action": u.name}, nil); err != nil {
		return err
	}
	var test struct {
		Delivered bool
		Error     string
	}
	u.must(u.call("POST", fmt.Sprintf("/v1/webhooks/%s/test", u.name), object{}, &test))
	if !test.Delivered {
		return errors.New("the test event was not delivered: " + test.Error)
	}
	return nil
}
