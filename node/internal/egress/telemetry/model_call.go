package telemetry

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/internal/egress/metering"
)

// ModelCall is a call to a model through the credential proxy that has just ended.
type ModelCall struct {
	Parent, State string // a valid traceparent and its tracestate; empty: the call starts a trace
	Took          time.Duration
	Origin        *url.URL
	Path          string
	Status        int // HTTP status; 0 if there was no response

	Credential, Agent, Fleet, Task string
	RequestModel                   string
	Charge                         metering.Charge
}

// RecordModelCall queues a span that follows the OpenTelemetry conventions for generative AI clients.
func (n *Telemetry) RecordModelCall(c *ModelCall) {
	var random [24]byte
	_, _ = rand.Read(random[:])             // never fails
	end := time.UnixMilli(n.LedgerMillis()) // the clock of the task spans
	s := &span{Trace: hex.EncodeToString(random[:16]), ID: hex.EncodeToString(random[16:]), State: c.State, Kind: kindClient, Start: end.Add(-c.Took).UnixNano(), End: end.UnixNano()}
	if c.Parent != "" {
		s.Trace, s.Parent = c.Parent[3:35], c.Parent[36:52]
	}
	if n.cfg.Sampler.Samples(s.Trace, c.Parent) {
		c.describe(s)
		n.add(s)
	}
}

func (c *ModelCall) describe(s *span) {
	operation, provider := c.classify()
	s.Name = strings.TrimSpace(operation + " " + shortText(cmp.Or(c.RequestModel, c.Charge.Model)))
	s.Attributes = attributes("gen_ai.operation.name", operation, "gen_ai.provider.name", provider, "gen_ai.request.model", c.RequestModel, "server.address", c.Origin.Hostname(),
		"quorate.credential", c.Credential, "quorate.agent", c.Agent, "quorate.fleet", c.Fleet, "quorate.task.id", c.Task)
	number := func(key string, v int64) { s.Attributes = append(s.Attributes, attribute{key, value{Int: &v}}) }
	port, err := strconv.ParseInt(c.Origin.Port(), 10, 64)
	if err != nil {
		port = map[string]int64{"http": 80, "https": 443}[c.Origin.Scheme]
	}
	number("server.port", port)
	if c.Status != 0 {
		number("http.response.status_code", int64(c.Status))
	}
	if c.Status == 0 || c.Status >= http.StatusBadRequest {
		s.Status.Code, s.Attributes = statusError, append(s.Attributes, attributes("error.type", cmp.Or(strings.TrimPrefix(strconv.Itoa(c.Status), "0"), "_OTHER"))...)
	} else {
		s.Attributes = append(s.Attributes, attributes("gen_ai.response.model", c.Charge.Model)...)
	}
	if c.Charge.Tokens()|c.Charge.Nano == 0 {
		return
	}
	number("gen_ai.usage.input_tokens", int64(c.Charge.In))
	number("gen_ai.usage.output_tokens", int64(c.Charge.Out))
	s.Attributes = append(s.Attributes, attribute{"quorate.cost", value{Double: new(float64(c.Charge.Nano) / 1e9)}})
	if c.Charge.Estimated {
		s.Attributes = append(s.Attributes, attribute{"quorate.cost.estimated", value{Bool: true}})
	}
	if c.Charge.Unpriced {
		s.Attributes = append(s.Attributes, attribute{"quorate.cost.unpriced", value{Bool: true}})
	}
}

// classify returns the conventions' names for the operation and the provider. They follow the API that the path belongs to,
// because many origins implement another provider's API.
func (c *ModelCall) classify() (operation, provider string) {
	path := strings.ToLower(c.Path)
	operation, provider = "chat", "openai"
	switch {
	case strings.Contains(path, "generatecontent") || strings.HasSuffix(path, "/interactions"):
		operation, provider = "generate_content", "gcp.gemini"
	case strings.Contains(path, "embedcontent"):
		operation, provider = "embeddings", "gcp.gemini"
	case strings.HasSuffix(path, "/embeddings"):
		operation = "embeddings"
	case strings.HasSuffix(path, "/completions") && !strings.HasSuffix(path, "/chat/completions"):
		operation = "text_completion"
	case strings.Contains(path, "/messages"):
		provider = "anthropic"
	}
	return operation, provider
}
