package telemetry

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/internal/spec"
)

// Defaults and limits of the settings.
const (
	defaultQueue   = 1 << 14 // spans; about 16 MiB when full
	maxQueue       = 1 << 20
	defaultBatch   = 512
	defaultDelay   = 5 * time.Second
	defaultTimeout = 10 * time.Second
)

// Config holds the settings for exporting spans.
type Config struct {
	Sampler spec.Sampler

	url            *url.URL
	header         http.Header
	tls            *tls.Config // nil: the system's CAs
	protobuf, gzip bool
	queue, batch   int
	delay, timeout time.Duration
	resource       [][2]string // attributes; a later one replaces an earlier one
	ignored        []string    // describes each variable with an invalid value
}

// environment reads the variables of the OpenTelemetry specification. As that requires, an empty variable counts as
// unset, and most invalid values are reported and ignored.
type environment struct {
	getenv  func(string) string
	ignored []string
}

func (e *environment) get(name string) string { return strings.TrimSpace(e.getenv(name)) }

// exporter returns the name of the variable for an exporter option. That for traces wins over the general one.
func (e *environment) exporter(option string) string {
	if name := "OTEL_EXPORTER_OTLP_TRACES_" + option; e.get(name) != "" {
		return name
	}
	return "OTEL_EXPORTER_OTLP_" + option
}

func (e *environment) ignore(name, want string) {
	e.ignored = append(e.ignored, fmt.Sprintf("%s=%.80q is ignored; want %s", name, e.get(name), want))
}

// choice returns a variable's value if it is one of the given ones, and otherwise the first of them.
func (e *environment) choice(name string, values ...string) string {
	for _, v := range values {
		if strings.EqualFold(e.get(name), v) {
			return v
		}
	}
	if e.get(name) != "" {
		e.ignore(name, "one of "+strings.Join(values, ", "))
	}
	return values[0]
}

func (e *environment) number(name string, fallback, least, most int) int {
	n, err := strconv.Atoi(e.get(name))
	if err == nil && n >= least && n <= most {
		return n
	}
	if e.get(name) != "" {
		e.ignore(name, fmt.Sprintf("a whole number from %d to %d", least, most))
	}
	return fallback
}

func (e *environment) millis(name string, fallback time.Duration) time.Duration {
	return time.Duration(e.number(name, int(fallback.Milliseconds()), 0, 1<<31-1)) * time.Millisecond
}

// Configure combines a node's options with the standard OTEL_* variables, which getenv returns if it is not nil.
// An option wins unless it merely repeats the general variable. The result is nil if no spans are to be exported.
func Configure(endpoint string, headers []string, getenv func(string) string) (*Config, error) {
	e := &environment{getenv: getenv}
	if getenv == nil {
		e.getenv = func(string) string { return "" }
	}
	if e.choice("OTEL_SDK_DISABLED", "false", "true") == "true" || e.choice("OTEL_TRACES_EXPORTER", "otlp", "none") == "none" {
		return nil, nil
	}
	c := &Config{}
	var err error
	if c.url, err = e.tracesURL(strings.TrimSpace(endpoint)); c.url == nil {
		return nil, err
	}
	if c.header, err = e.headers(headers); err != nil {
		return nil, err
	}
	if c.tls, err = e.tlsConfig(); err != nil {
		return nil, err
	}
	c.protobuf = e.choice(e.exporter("PROTOCOL"), "http/json", "http/protobuf") == "http/protobuf"
	c.gzip = e.choice(e.exporter("COMPRESSION"), "none", "gzip") == "gzip"
	c.timeout = cmp.Or(e.millis(e.exporter("TIMEOUT"), defaultTimeout), retryFor) // 0 means no limit
	c.delay = max(e.millis("OTEL_BSP_SCHEDULE_DELAY", defaultDelay), time.Millisecond)
	c.queue = e.number("OTEL_BSP_MAX_QUEUE_SIZE", defaultQueue, 1, maxQueue)
	c.batch = min(e.number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", defaultBatch, 1, maxQueue), c.queue)
	c.Sampler, c.resource = e.sampler(), e.resource()
	c.ignored = e.ignored
	return c, nil
}

func (e *environment) tracesURL(endpoint string) (*url.URL, error) {
	general, exact := e.get("OTEL_EXPORTER_OTLP_ENDPOINT"), e.get("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")
	if endpoint != "" && endpoint != general {
		exact = ""
	}
	if endpoint = cmp.Or(exact, endpoint, general); endpoint == "" {
		return nil, nil
	}
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("endpoint %q must be a URL such as http://HOST:4318", endpoint)
	}
	if exact == "" {
		u.Path, u.RawPath = strings.TrimSuffix(u.Path, "/")+"/v1/traces", ""
	}
	return u, nil
}

func (e *environment) headers(list []string) (http.Header, error) {
	if len(list) == 0 || strings.Join(list, ",") == e.getenv("OTEL_EXPORTER_OTLP_HEADERS") {
		list = strings.Split(e.get(e.exporter("HEADERS")), ",")
	}
	pairs, err := parsePairs(list)
	if err != nil {
		return nil, fmt.Errorf("header %w", err)
	}
	h := http.Header{}
	for _, p := range pairs {
		if strings.ContainsFunc(p[0], func(r rune) bool { return r <= ' ' || r > '~' || r == ':' }) || strings.ContainsAny(p[1], "\r\n\x00") {
			return nil, fmt.Errorf("header %q must have the form NAME=VALUE, on one line", p[0])
		}
		h.Set(p[0], p[1])
	}
	return h, nil
}

// parsePairs parses items of the form NAME=VALUE with percent-encoded values. Its errors omit the values, which may be secret.
func parsePairs(list []string) (pairs [][2]string, err error) {
	for i, item := range list {
		if strings.TrimSpace(item) == "" {
			continue
		}
		name, value, ok := strings.Cut(item, "=")
		if name = strings.TrimSpace(name); !ok || name == "" {
			return nil, fmt.Errorf("number %d must have the form NAME=VALUE", i+1)
		}
		if value, err = url.PathUnescape(strings.TrimSpace(value)); err != nil {
			return nil, fmt.Errorf("%q has a value with invalid percent-encoding", name)
		}
		pairs = append(pairs, [2]string{name, value})
	}
	return pairs, nil
}

func (e *environment) tlsConfig() (*tls.Config, error) {
	ca, cert, key := e.exporter("CERTIFICATE"), e.exporter("CLIENT_CERTIFICATE"), e.exporter("CLIENT_KEY")
	if e.get(ca)+e.get(cert)+e.get(key) == "" {
		return nil, nil
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if e.get(ca) != "" {
		pem, err := os.ReadFile(e.get(ca))
		if c.RootCAs = x509.NewCertPool(); err != nil || !c.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s: %w", ca, cmp.Or(err, errors.New("the file has no PEM certificate")))
		}
	}
	if e.get(cert)+e.get(key) != "" {
		pair, err := tls.LoadX509KeyPair(e.get(cert), e.get(key))
		if err != nil {
			return nil, fmt.Errorf("%s and %s: %w", cert, key, err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

func (e *environment) sampler() spec.Sampler {
	const arg = "OTEL_TRACES_SAMPLER_ARG"
	name := e.choice("OTEL_TRACES_SAMPLER", "parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio", "always_on", "always_off", "traceidratio")
	kind, parentBased := strings.CutPrefix(name, "parentbased_")
	s := spec.Sampler{Ratio: 1, IgnoreParent: !parentBased}
	switch ratio, err := strconv.ParseFloat(e.get(arg), 64); {
	case kind == "always_off":
		s.Ratio = 0
	case kind == "always_on" || e.get(arg) == "":
	case err == nil && ratio >= 0 && ratio <= 1:
		s.Ratio = ratio
	default:
		e.ignore(arg, "a number from 0 to 1")
	}
	return s
}

func (e *environment) resource() [][2]string {
	pairs, err := parsePairs(strings.Split(e.get("OTEL_RESOURCE_ATTRIBUTES"), ","))
	if err != nil {
		e.ignore("OTEL_RESOURCE_ATTRIBUTES", "NAME=VALUE pairs with percent-encoded values, separated by commas")
	}
	if name := e.get("OTEL_SERVICE_NAME"); name != "" {
		pairs = append(pairs, [2]string{"service.name", name})
	}
	return pairs
}
