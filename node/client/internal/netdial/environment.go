package netdial

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// proxy is the forward proxy that a variable names.
type proxy struct {
	variable      string
	addr          string // host and port; empty if the variable is malformed
	secure        bool   // the connection to the proxy uses TLS
	authorization string // the value of Proxy-Authorization, if any
}

// environment holds the proxy variables.
type environment struct {
	http, https *proxy // nil if there is none
	noProxy     []string
}

func readEnvironment(getenv func(string) string) environment {
	first := func(names ...string) *proxy {
		for _, name := range names {
			fromRequest := name == "HTTP_PROXY" && getenv("REQUEST_METHOD") != "" // CGI sets it from a request's header
			if value := strings.TrimSpace(getenv(name)); value != "" && !fromRequest {
				return parseProxy(name, value)
			}
		}
		return nil
	}
	noProxy := strings.ToLower(cmp.Or(getenv("no_proxy"), getenv("NO_PROXY")))
	return environment{
		http:    first("http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"),
		https:   first("https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"),
		noProxy: strings.FieldsFunc(noProxy, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }),
	}
}

var (
	proxyURL     = regexp.MustCompile(`(?i)^(?:(https?)://)?(?:([^/]*)@)?(\[[0-9a-f:.]+\]|[\w.-]+)(?::(\d{1,5}))?(?:/[^@]*)?$`)
	percentCode  = regexp.MustCompile(`%[0-9a-fA-F]{2}`)
	entryAndPort = regexp.MustCompile(`^(\[.*\]|[^:]*):(\d+)$`)
)

func parseProxy(variable, value string) *proxy {
	p := &proxy{variable: variable}
	match := proxyURL.FindStringSubmatch(value)
	if match == nil {
		return p
	}
	scheme, user, host, port := match[1], match[2], match[3], match[4]
	secure := strings.EqualFold(scheme, "https")
	if secure {
		port = cmp.Or(port, "443")
	}
	port = cmp.Or(port, "80")
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return p
	}
	p.addr = host + ":" + port
	p.secure = secure
	if user != "" {
		if !strings.Contains(user, ":") {
			user += ":"
		}
		user = percentCode.ReplaceAllStringFunc(user, func(code string) string {
			b, _ := hex.DecodeString(code[1:]) // the pattern admits only hexadecimal digits
			return string(b)
		})
		p.authorization = "Basic " + base64.StdEncoding.EncodeToString([]byte(user))
	}
	return p
}

// proxyFor returns the proxy for a node's address, or nil.
func (e environment) proxyFor(secure bool, addr string) *proxy {
	p := e.http
	if secure {
		p = e.https
	}
	host, port, err := net.SplitHostPort(addr)
	if p == nil || err != nil {
		return nil
	}
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	ip, _ := netip.ParseAddr(host) // invalid for a name
	ip = ip.Unmap()
	local := ip.IsLoopback() || ip.IsUnspecified() || inDomain(host, "localhost")
	if local || slices.ContainsFunc(e.noProxy, func(entry string) bool { return excludes(entry, host, ip, port) }) {
		return nil
	}
	return p
}

// excludes reports whether an entry of NO_PROXY matches a node.
func excludes(entry, host string, ip netip.Addr, port string) bool {
	if match := entryAndPort.FindStringSubmatch(entry); match != nil {
		if match[2] != port {
			return false
		}
		entry = match[1]
	}
	if entry == "*" {
		return true
	}
	if !ip.IsValid() {
		return inDomain(host, strings.Trim(entry, "*."))
	}
	entry = strings.Trim(entry, "[]")
	if network, err := netip.ParsePrefix(entry); err == nil {
		return network.Contains(ip)
	}
	single, err := netip.ParseAddr(entry)
	return err == nil && single == ip
}

func inDomain(host, domain string) bool {
	return host == domain || strings.HasSuffix(host, "."+domain)
}

// explain adds the proxy's failure and the remedy to the error of the direct route. It omits the variable's value,
// which may contain a password.
func (p *proxy) explain(addr string, direct, tunnel error) error {
	if p.addr == "" {
		return fmt.Errorf("%w; %s was ignored, because it does not have the form http[s]://[USER:PASSWORD@]HOST:PORT", direct, p.variable)
	}
	remedy := "if the node is running, let the proxy allow CONNECT to " + addr + " without TLS inspection, or list the host in NO_PROXY"
	if errors.As(tunnel, new(credentialsError)) {
		remedy = "the proxy requires valid credentials: check USER:PASSWORD in " + p.variable
	}
	return fmt.Errorf("proxy %s (%s): %s; direct connection: %w; %s", p.addr, p.variable, tunnel.Error(), direct, remedy)
}
