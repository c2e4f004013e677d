//go:build integration

package clustertest_test

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/zstd"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// metered is a cluster with the credential "models", whose model m costs 3/15.
type metered struct {
	*nodetest.Cluster
	token string
}

// meteredUsage costs 0.0045.
const meteredUsage = `"model":"m","usage":{"prompt_tokens":1000,"completion_tokens":100}`

func runMetered(t *testing.T, nodes int, origin http.HandlerFunc, test func(*testing.T, metered)) {
	runMeteredWith(t, nodetest.Options{Nodes: nodes, Secure: true}, origin, test)
}

func runMeteredWith(t *testing.T, o nodetest.Options, origin http.HandlerFunc, test func(*testing.T, metered)) {
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		m := metered{Cluster: c}
		m.put(api.NewCredential{Origin: c.NewHost().Serve(origin), Header: "x-api-key: @-", Secret: upstreamSecret, Allow: []string{"* /**"},
			While: api.WhileRegistered, Prices: []string{"m=3/15"}})
		c.Nodes[0].MustRegister("b1", "do:it")
		m.token = c.Token(api.NewToken{Name: "builders", Roles: []string{api.RoleAgent}, Agents: []string{"b*"}})
		test(t, m)
	})
}

func (m metered) put(in api.NewCredential) api.Credential {
	m.T().Helper()
	in.Name = "models"
	v, err := m.Admin.PutCredential(m.T().Context(), in)
	if err != nil {
		m.T().Fatal(err)
	}
	return v
}

func (m metered) post(path, body string, header ...string) (int, string) {
	m.T().Helper()
	return m.Nodes[0].Fetch("POST", "/v1/proxy/models"+path, m.token, body, header...)
}

// awaitCosts waits until the recorded costs have the given totals.
func (m metered) awaitCosts(calls uint64, money float64) {
	m.T().Helper()
	m.Eventually("the recorded costs", func() error {
		v, err := m.Admin.Costs(m.T().Context(), api.CostFilter{})
		if err != nil || v.Total.Calls != calls || math.Abs(v.Total.Money-money) > 1e-10 {
			return fmt.Errorf("%+v, want %d calls for %g: %w", v.Total, calls, money, err)
		}
		return nil
	})
}

func encoded(coding, text string) string {
	var b bytes.Buffer
	var w io.WriteCloser
	switch coding {
	case "gzip":
		w = gzip.NewWriter(&b)
	case "deflate":
		w = zlib.NewWriter(&b)
	case "Deflate": // without the zlib wrapper
		w, _ = flate.NewWriter(&b, 6)
	case "br":
		w = brotli.NewWriter(&b)
	case "zstd":
		w, _ = zstd.NewWriter(&b, zstd.WithEncoderConcurrency(1))
	case "gzip, br":
		return encoded("br", encoded("gzip", text))
	default:
		return text
	}
	io.WriteString(w, text)
	w.Close()
	return b.String()
}

// A response that is compressed unasked is redacted and charged, or rejected and estimated.
func TestEncodedResponses(t *testing.T) {
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", r.Header.Get("X-Coding"))
		io.WriteString(w, encoded(r.Header.Get("X-Coding"), `{"echo":"`+r.Header.Get("X-Api-Key")+`",`+meteredUsage+`}`))
	}, func(t *testing.T, m metered) {
		call := func(coding string, secretBytes int) {
			want := `{"echo":"` + strings.Repeat("*", secretBytes) + `",` + meteredUsage + `}`
			if status, body := m.post("/v1/chat/completions", `{"model":"m"}`, "X-Coding", coding); status != 200 || body != want {
				t.Errorf("%s: %d %.200q", coding, status, body)
			}
		}
		for _, coding := range []string{"gzip", "deflate", "Deflate", "br", "zstd", "gzip, br", "identity"} {
			call(coding, len(upstreamSecret))
		}
		m.put(api.NewCredential{Secret: strings.Repeat("long-secret-", 600)}) // longer than the copy buffer
		call("identity", 7200)
		m.awaitCosts(8, 8*0.0045)
		if status, body := m.post("/v1/chat/completions", `{"model":"m","max_tokens":10}`, "X-Coding", "compress"); status != 502 || !strings.Contains(body, "upstream_unreadable") {
			t.Errorf("an unknown coding: %d %.200s", status, body)
		}
		m.awaitCosts(9, 8*0.0045+8*3e-6+15e-6) // the unreadable call took no time
	})
}

// A stream is asked for its usage, whatever the size and encoding of the request, and the caller does not see that.
func TestStreamsAreAskedForUsage(t *testing.T) {
	const plain = "data: {\"choices\":[{\"delta\":{\"content\":\"hello\"}}]}\n\ndata: [DONE]\n\n"
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		asked := bytes.Contains(b, []byte(`"include_usage":true`))
		if err != nil || r.Header.Get("Content-Encoding") != "" || !bytes.HasSuffix(b, []byte("}")) || asked && r.URL.Path == "/strict/chat/completions" {
			http.Error(w, "unknown field stream_options", http.StatusUnprocessableEntity)
			return
		}
		if w.Header().Set("Content-Type", "text/event-stream"); !asked {
			io.WriteString(w, plain)
			return
		}
		io.WriteString(w, "data: {\"choices\":[{\"delta\":{\"content\":\"hello\"}}],\"usage\":null}\n\ndata: {\"choices\":[],"+meteredUsage+"}\n\ndata: [DONE]\n\n")
	}, func(t *testing.T, m metered) {
		const small = `{"stream":true,"model":"m"}`
		large := `{"stream_options":{"include_usage":false},"input":"` + strings.Repeat("x", 5<<20) + `",` + small[1:]
		for _, x := range [][2]string{{"identity", small}, {"identity", large}, {"gzip", large}} {
			var header []string
			if x[0] != "identity" {
				header = []string{"Content-Encoding", x[0]}
			}
			if status, body := m.post("/v1/chat/completions", encoded(x[0], x[1]), header...); status != 200 || body != plain {
				t.Errorf("%s, %d bytes: %d %q", x[0], len(x[1]), status, body)
			}
		}
		if _, body := m.post("/v1/chat/completions", `{"stream_options":{"include_usage":true},`+small[1:]); !strings.Contains(body, meteredUsage) {
			t.Errorf("the caller asked for the usage: %q", body)
		}
		m.awaitCosts(4, 4*0.0045)
		if status, body := m.post("/strict/chat/completions", small); status != 200 || body != plain {
			t.Errorf("an origin that rejects the option: %d %q", status, body)
		}
		m.awaitCosts(5, 4*0.0045+7*3e-6+2*15e-6)
	})
}

// A background response is charged once, by its reported usage, however often it is retrieved. If its node stops
// first, it is estimated.
func TestBackgroundResponses(t *testing.T) {
	var finished atomic.Bool
	runMetered(t, 3, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.Method == "POST" || !finished.Load() {
			io.WriteString(w, `{"id":"resp_1","status":"queued","model":"m","usage":null}`)
		} else if r.URL.Path == "/v1/responses/resp_1" && r.Header.Get("X-Api-Key") == upstreamSecret {
			io.WriteString(w, `{"id":"resp_1","status":"completed",`+meteredUsage+`}`)
		}
	}, func(t *testing.T, m metered) {
		const request = `{"model":"m","background":true,"max_output_tokens":1000}` // 14 tokens
		m.post("/v1/responses", request)
		m.Advance(10 * time.Second)
		finished.Store(true)
		for _, n := range m.Nodes {
			if _, body := n.Fetch("GET", "/v1/proxy/models/v1/responses/resp_1", m.token, ""); !strings.Contains(body, "completed") {
				t.Errorf("retrieved %s", body)
			}
		}
		m.Advance(10 * time.Second)
		m.awaitCosts(1, 0.0045)
		finished.Store(false)
		m.post("/v1/responses", request)
		m.Nodes[0].Stop()
		m.Nodes[0].Restart()
		m.awaitCosts(2, 0.0045+14*3e-6+1000*15e-6)
		m.RestartAll()
		finished.Store(true)
		m.awaitCosts(2, 2*0.0045)
	})
}

// A call that may have reached the model is estimated. One that was never sent is free.
func TestCallsWithoutResponse(t *testing.T) {
	runMetered(t, 1, func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		<-time.After(10 * time.Second) // the model works
		panic(http.ErrAbortHandler)
	}, func(t *testing.T, m metered) {
		const request = `{"model":"m","max_tokens":10}`
		origin := m.put(api.NewCredential{}).Origin
		for _, to := range []string{"http://" + m.NewHost().IP() + ":9", origin} {
			m.put(api.NewCredential{Origin: to, Secret: upstreamSecret})
			if status, body := m.post("/v1/messages", request); status != 502 {
				t.Errorf("%s: %d %s", to, status, body)
			}
		}
		m.awaitCosts(1, 8*3e-6+10*15e-6)
	})
}

func TestPriceSettings(t *testing.T) {
	runMetered(t, 1, http.NotFound, func(t *testing.T, m metered) {
		expect := func(model, source string, input float64) {
			t.Helper()
			if v, err := m.Admin.ModelPrice(t.Context(), "models", model); err != nil || v.Source != source || v.Rates[0].Input != input {
				t.Errorf("%s: %+v, %v; want %g from %s", model, v, err, input, source)
			}
		}
		expect("gpt-5", api.PriceFromFallback, 10)
		m.put(api.NewCredential{Preset: "openai", PriceTable: []string{"m=1/1", "gpt-5-mini=7/7"}})
		m.put(api.NewCredential{Secret: "another-secret-of-some-length"})
		m.RestartAll()
		expect("m-2025-01-01", api.PriceFromRule, 3)
		expect("gpt-5-mini", api.PriceFromTable, 7)
		expect("gpt-5", api.PriceFromBuiltIn, 1.25)
		for _, in := range []api.NewCredential{{Preset: "other"}, {PriceTable: []string{"m=1"}}, {PriceTable: []string{"a\nm=1/1"}}, {Prices: []string{"m=1/2 fex=1/1"}}} {
			in.Name = "models"
			_, err := m.Admin.PutCredential(t.Context(), in)
			m.ExpectCode("invalid_credential", err)
		}
		// Earlier releases stored these without the preset's name.
		for _, in := range []api.NewCredential{{Origin: "https://api.anthropic.com", Allow: []string{"POST /**"}}, {Origin: "https://models.example", Allow: []string{"POST /v1/messages/**", "GET /v1/models/**"}}} {
			in.Header, in.Secret, in.Replace = "x-api-key: @-", upstreamSecret, true
			m.put(in)
			expect("claude-haiku-4-5", api.PriceFromBuiltIn, 1)
		}
	})
}
