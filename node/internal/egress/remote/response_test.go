package remote

import (
	"encoding/json"
	"errors"
	"net/url"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

func TestResponseLimits(t *testing.T) {
	if _, err := parseEnvelope(200, make([]byte, maxResponseBytes+1)); !errors.Is(err, errTooLarge) {
		t.Errorf("large response: %v", err)
	}
	for _, result := range []string{
		`{"message":{"parts":[` + strings.Repeat(`{},`, maxListItems) + `{"text":""}]}}`,
		`{"task":{"id":"` + strings.Repeat("x", maxRemoteIDBytes+1) + `"}}`,
	} {
		if _, err := parseSent([]byte(result)); !errors.Is(err, errInvalid) {
			t.Errorf("%.30s: %v", result, err)
		}
	}
	if _, _, err := parseCard(make([]byte, maxCard+1), new(url.URL), ""); err == nil || !strings.Contains(err.Error(), "exceeds") {
		t.Errorf("large card: %v", err)
	}
}

func FuzzRemoteResponse(f *testing.F) {
	for _, s := range append([]string{paid, started, finished, listsIt, inState("FAILED", `{"data":1},{"url":"u"},null`)}, ambiguousResponses...) {
		f.Add(200, []byte(s))
	}
	f.Fuzz(func(t *testing.T, status int, body []byte) {
		result, err := parseEnvelope(status, body)
		if err != nil {
			return
		}
		check := func(r *remoteTask, err error) {
			if err == nil && (r.id == "" && r.result == nil || len(r.id) > maxRemoteIDBytes || !utf8.ValidString(r.text) ||
				len(r.text) > maxStatusBytes+len("…") || r.result != nil && (!r.ended() || !json.Valid(r.result))) {
				t.Errorf("accepted %+v", r)
			}
		}
		check(parseSent(result))
		check(parseTask(result, "r"))
		if id, _ := parseList(result, "quorate-t-0"); len(id) > maxRemoteIDBytes {
			t.Errorf("accepted an ID of %d bytes", len(id))
		}
	})
}

func FuzzAgentCard(f *testing.F) {
	f.Add([]byte(`{"supportedInterfaces":[null,{"url":"http://127.0.0.1/a","protocolBinding":"JSONRPC","protocolVersion":"1.0"}],` +
		`"securitySchemes":{"k":{"apiKeySecurityScheme":{"location":"header","name":"k"}}},"skills":[{"id":"a"},{"id":"b:c"},null]}`))
	origin := &url.URL{Scheme: "http", Host: "127.0.0.1"}
	f.Fuzz(func(t *testing.T, body []byte) {
		r, _, err := parseCard(body, origin, "")
		if err != nil {
			return
		}
		if u, err := url.Parse(r.URL); err != nil || u.Host != origin.Host || u.User != nil || len(r.Can) > maxRemoteSkills {
			t.Errorf("accepted %+v", r)
		}
		for _, can := range r.Can {
			if _, _, err := api.SplitCapability(can); err != nil {
				t.Errorf("capability %q: %v", can, err)
			}
		}
	})
}

// A saved reply contains the question's ID, so another text for an absent ID would make the question look new.
func TestStatusMessageWithoutID(t *testing.T) {
	got, err := parseTask([]byte(`{"id":"t","status":{"state":"TASK_STATE_INPUT_REQUIRED","message":{"parts":[{"text":"?"}]}}}`), "t")
	if err != nil || got.textID != "" {
		t.Errorf("got %+v, %v; want an empty textID", got, err)
	}
}
