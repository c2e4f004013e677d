//go:build e2e

package thresholds

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/quorate/quorate/node/api"
)

func proxyThresholds(p profile) []threshold {
	list := []threshold{
		{"proxy copy buffer", 4 * kib, accepted, chat},
		{"proxy secret", 8 * kib, "invalid_credential", func(u *user, n int) error {
			if err := u.useProvider(strings.ToUpper(text(n))); err != nil {
				return err
			}
			return u.echoes(u.modelRequest("chat/completions", "application/json", chatBody(kib)), chatBody(kib))
		}},
		{"proxy price table", mib, "invalid_credential", within(mib, putPriceTable)},
	}
	if p.spool == 0 {
		return list
	}
	return append(list, []threshold{
		{"proxy spool", p.spool, accepted, chat},
		{"proxy spool of unknown length", p.spool, accepted, chunkedChat},
		{"proxy spool of a form", p.spool, accepted, transcribe},
	}...)
}

const providerSecret = "SECRET-0189-OF-THE-MOCK-PROVIDER"

func modelCredential(origin, secret string) object {
	return object{
		"preset": "openai", "origin": origin, "secret": secret,
		"header": "Authorization: Bearer @-", "allow": []string{"POST /v1/**"}, "while": "registered",
	}
}

// useProvider starts a provider that echoes each request, stores its credential, and gives the user an agent's token.
func (u *user) useProvider(secret string) error {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.Header.Get("Authorization") != "Bearer "+secret {
			http.Error(w, "incomplete body or wrong secret", http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Type", r.Header.Get("Content-Type"))
		w.Write(body)
	}))
	u.t.Cleanup(provider.Close)
	credential := modelCredential(provider.URL, secret)
	if err := u.call("PUT", "/v1/credentials/"+u.name, credential, nil); err != nil {
		return err
	}
	var token api.Token
	u.must(u.call("POST", "/v1/tokens", api.NewToken{Name: u.name, Roles: []string{"agent"}, Agents: []string{u.name}}, &token))
	u.must(u.finds("/v1/credentials/"+u.name, provider.URL)) // a consistent read waits until this node has both
	u.token = token.Token
	return nil
}

func (u *user) modelRequest(endpoint, contentType, body string) *http.Request {
	return u.request("POST", "/v1/proxy/"+u.name+"/v1/"+endpoint, contentType, strings.NewReader(body))
}

// echoes checks the body in both directions.
func (u *user) echoes(req *http.Request, want string) error {
	got, err := u.send(req)
	if err == nil && !bytes.Equal(got, []byte(want)) {
		return fmt.Errorf("the echo of %d bytes differs from the request of %d", len(got), len(want))
	}
	return err
}

func chatBody(n int) string {
	const head, tail = `{"model":"gpt-5","messages":[{"role":"user","content":"`, `"}]}`
	return head + text(n-len(head)-len(tail)) + tail
}

func chat(u *user, n int) error {
	u.must(u.useProvider(providerSecret))
	body := chatBody(n)
	return u.echoes(u.modelRequest("chat/completions", "application/json", body), body)
}

func chunkedChat(u *user, n int) error {
	u.must(u.useProvider(providerSecret))
	body := chatBody(n)
	req := u.modelRequest("chat/completions", "application/json", body)
	req.ContentLength = -1
	return u.echoes(req, body)
}

func transcribe(u *user, n int) error {
	const (
		head = "--B\r\nContent-Disposition: form-data; name=\"file\"; filename=\"talk.mp3\"\r\n\r\n"
		tail = "\r\n--B\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\nwhisper-1\r\n--B--\r\n"
	)
	u.must(u.useProvider(providerSecret))
	body := head + text(n-len(head)-len(tail)) + tail
	return u.echoes(u.modelRequest("audio/transcriptions", "multipart/form-data; boundary=B", body), body)
}

// putPriceTable stores rules that take about n bytes, with a separator after each.
func putPriceTable(u *user, n int) error {
	var rules []string
	for size := 0; size < n; size += 64 {
		rules = append(rules, fmt.Sprintf("model-%053d=1/2", len(rules)))
	}
	credential := modelCredential(u.url, providerSecret)
	credential["price_table"] = rules
	if err := u.call("PUT", "/v1/credentials/"+u.name, credential, nil); err != nil {
		return err
	}
	return u.finds("/v1/credentials/"+u.name, rules[len(rules)-1])
}
