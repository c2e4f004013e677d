package telemetry

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/encoding/protowire"
)

func configured(t *testing.T, endpoint, variables string) (*Config, error) {
	t.Helper()
	env := map[string]string{}
	for _, v := range strings.Fields(variables) {
		name, value, _ := strings.Cut(v, "=")
		env["OTEL_"+strings.Replace(name, "~", "EXPORTER_OTLP_", 1)] = value
	}
	return Configure(endpoint, nil, func(name string) string { return env[name] })
}

func TestStandardVariables(t *testing.T) {
	for _, x := range [][3]string{
		{"", "", "off"},
		{"http://a", "SDK_DISABLED=TRUE", "off"},
		{"http://a", "TRACES_EXPORTER=none", "off"},
		{"", "~ENDPOINT=http://a/base/", "http://a/base/v1/traces "},
		{"http://a", "~ENDPOINT=http://a ~TRACES_ENDPOINT=http://b/in", "http://b/in "},
		{"http://flag", "~TRACES_ENDPOINT=http://b/in", "http://flag/v1/traces "},
		{"", "~TRACES_ENDPOINT=b:4318", "must be a URL"},
		{"http://a", "~HEADERS=a=1 ~TRACES_HEADERS=b=x%20y,c=d=", "map[B:[x y] C:[d=]]"},
		{"http://a", "~HEADERS=secret", "header number 1 must"},
		{"http://a", "~CERTIFICATE=missing.pem", "OTEL_EXPORTER_OTLP_CERTIFICATE: open"},
		{"http://a", "SERVICE_NAME=mine RESOURCE_ATTRIBUTES=service.name=other,team=a%2Cb", "[[service.name other] [team a,b] [service.name mine]]"},
		{"http://a", "TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=0.25 ~TIMEOUT=1500", "{0.25 true} 1.5s"},
		{"http://a", "~PROTOCOL=grpc", `PROTOCOL="grpc" is ignored`},
		{"http://a", "BSP_MAX_QUEUE_SIZE=-1", `QUEUE_SIZE="-1" is ignored`},
	} {
		c, err := configured(t, x[0], x[1])
		got := "off"
		if err != nil {
			got = err.Error()
		} else if c != nil {
			got = fmt.Sprint(c.url, " ", c.header, c.resource, c.Sampler, c.timeout, c.ignored)
		}
		if !strings.Contains(got, x[2]) {
			t.Errorf("%s %s: got %s, want %s", x[0], x[1], got, x[2])
		}
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// sum is a counter that a test can read once the exporter has stopped.
type sum struct {
	prometheus.Counter
	n float64
}

func (s *sum) Add(n float64) { s.n += n }
func (s *sum) Inc()          { s.n++ }

// exportThree queues three spans, stops the exporter at once, and returns its counts of sent, rejected and dropped spans.
func exportThree(t *testing.T, variables string, collector roundTripper) string {
	cfg, err := configured(t, "http://collector", variables)
	if err != nil {
		t.Fatal(err)
	}
	x := newExporter(cfg, collector, slog.New(slog.DiscardHandler), prometheus.NewCounterVec(prometheus.CounterOpts{Name: "spans"}, []string{"outcome"}))
	var sent, rejected, dropped sum
	x.sent, x.rejected, x.dropped = &sent, &rejected, &dropped
	for range 3 {
		x.add(&span{Trace: strings.Repeat("ab", 16), ID: strings.Repeat("cd", 8), Name: "mine"})
	}
	close(x.stopping)
	x.run(t.Context())
	return fmt.Sprint(sent.n, rejected.n, dropped.n)
}

func TestRetries(t *testing.T) {
	for _, x := range []struct {
		script, counts string // responses as STATUS/RETRY-AFTER/BODY; the last one repeats
		requests       int    // 0: many
		least          time.Duration
	}{
		{"200//", "3 0 0", 1, 0},
		{"0// 429// 502// 503// 504// 200//", "3 0 0", 6, time.Second},
		{"503/90/ 200//", "3 0 0", 2, 90 * time.Second},
		{"400// 200//", "0 0 3", 1, 0},
		{"500// 200//", "0 0 3", 1, 0},
		{"503//", "0 0 3", 0, retryFor},
		{`200//{"partialSuccess":{"rejectedSpans":"2","errorMessage":"old"}}`, "1 2 0", 1, 0},
		{`200//{"partialSuccess":{"rejectedSpans":99}}`, "0 3 0", 1, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			script, requests, began := strings.Fields(x.script), 0, time.Now()
			counts := exportThree(t, "", func(*http.Request) (*http.Response, error) {
				step := strings.SplitN(script[min(requests, len(script)-1)], "/", 3)
				requests++
				if status, _ := strconv.Atoi(step[0]); status != 0 {
					return &http.Response{StatusCode: status, Header: http.Header{"Retry-After": {step[1]}}, Body: io.NopCloser(strings.NewReader(step[2]))}, nil
				}
				return nil, errors.New("connection refused")
			})
			if took := time.Since(began); counts != x.counts || x.requests > 0 && requests != x.requests || requests > 40 || took < x.least {
				t.Errorf("%s: counts %s after %d requests and %v", x.script, counts, requests, took)
			}
		})
	}
}

func TestCompressedProtobuf(t *testing.T) {
	counts := exportThree(t, "~PROTOCOL=http/protobuf ~COMPRESSION=gzip BSP_MAX_QUEUE_SIZE=2", func(r *http.Request) (*http.Response, error) {
		z, err := gzip.NewReader(r.Body)
		if err != nil {
			t.Fatal(err)
		}
		b, _ := io.ReadAll(z)
		for _, field := range []protowire.Number{1, 2, 2, 5} { // resource_spans, scope_spans, spans, name
			b, _ = protowire.ConsumeBytes(message(b).field(field, protowire.BytesType))
		}
		if string(b) != "mine" || r.Header.Get("Content-Type") != protobufType {
			t.Errorf("got span %q with %v", b, r.Header)
		}
		return &http.Response{StatusCode: 200, Header: http.Header{"Content-Type": {protobufType}}, Body: io.NopCloser(strings.NewReader("\x0a\x02\x08\x01"))}, nil
	})
	if counts != "1 1 1" {
		t.Errorf("sent, rejected and dropped: %s", counts)
	}
}

func FuzzParseResponse(f *testing.F) {
	f.Add([]byte("\x0a\x05\x08\x01\x12\x01a"), true)
	f.Add([]byte(`{"partialSuccess":{"rejectedSpans":"2"}}`), false)
	f.Fuzz(func(t *testing.T, b []byte, protobuf bool) {
		if p := parseResponse(b, protobuf); len(p.message) > 3*len(b) {
			t.Errorf("a message of %d bytes from %d", len(p.message), len(b))
		}
	})
}
