package linkfile

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/link"
)

// Hub describes how a command has reached a hub, and how the hub describes itself.
type Hub struct {
	Reached   []string // the command's URLs; none for the admin socket
	CA        string   // the command's --tls-ca
	Members   []string // the nodes' API addresses, as HOST:PORT
	Authority string   // the fingerprint of the hub's own CA, if it has one
}

// Template returns the fields that the hub's link files share. Addresses, if any, replace the hub's own.
func (h *Hub) Template(addresses []string) (f link.File, err error) {
	reachedByTLS := slices.ContainsFunc(h.Reached, isHTTPS)
	switch pin := logins.Fingerprint(h.CA); {
	case pin != "" && h.Authority == "":
		f.Authority = pin
	case pin != "":
		f.Authority = h.Authority // newer than the pin, after a key rotation
	case h.CA != "":
		if f.CA, err = readCertificates(h.CA); err != nil {
			return f, fmt.Errorf("--tls-ca: %w", err)
		}
	case !reachedByTLS:
		f.Authority = h.Authority
	}
	overSocketWithCA := len(h.Reached) == 0 && h.CA != ""
	secure := reachedByTLS || overSocketWithCA || h.Authority != ""
	if len(addresses) > 0 {
		if f.Addresses, err = normalize(addresses, secure); err != nil {
			return f, fmt.Errorf("--address: %w", err)
		}
		return f, nil
	}
	if f.Addresses, err = normalize(slices.Concat(h.Reached, h.Members), secure); err != nil {
		return f, err
	}
	// At a site, a loopback address would reach the site's own node.
	if remote := slices.DeleteFunc(slices.Clone(f.Addresses), isLoopback); len(remote) > 0 {
		f.Addresses = remote
	}
	if len(f.Addresses) == 0 {
		return f, errors.New("the hub reports no API address; pass --address")
	}
	return f, nil
}

// Warning returns the reason why a link file may not suit another host, or "".
func Warning(f link.File) string {
	if !slices.ContainsFunc(f.Addresses, func(u string) bool { return !isLoopback(u) }) {
		return "the hub's addresses are all loopback, so only a site on this host can connect; for other hosts, pass --address"
	}
	if i := slices.IndexFunc(f.Addresses, func(u string) bool { return !isHTTPS(u) && !isLoopback(u) }); i >= 0 {
		return f.Addresses[i] + " has no TLS, so tokens and tasks cross the network unencrypted; see quorate help tls"
	}
	return ""
}

// normalize returns addresses as URLs, without duplicates.
func normalize(addresses []string, secure bool) (urls []string, _ error) {
	cfg := client.Config{OnlyURLs: true}
	if secure {
		cfg.TLS = new(tls.Config) // makes https the default scheme
	}
	for _, address := range addresses {
		if strings.HasPrefix(address, "unix:") {
			return nil, fmt.Errorf("%s is a socket; use a URL such as https://hub.example:7700", address)
		}
		cfg.URLs = []string{address}
		cl, err := client.New(cfg)
		if err != nil {
			return nil, err
		}
		if u := cl.URLs()[0]; !slices.Contains(urls, u) {
			urls = append(urls, u)
		}
		cl.Close()
	}
	return urls, nil
}

func isHTTPS(address string) bool { return strings.HasPrefix(strings.ToLower(address), "https://") }

func isLoopback(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (logins.IsLoopback(u.Hostname()) || net.ParseIP(u.Hostname()).IsUnspecified())
}

// readCertificates returns only the certificates of a PEM file, which may also have a private key.
func readCertificates(name string) (string, error) {
	content, err := logins.ReadPEM(name)
	if err != nil {
		return "", err
	}
	var certificates []byte
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			certificates = append(certificates, pem.EncodeToMemory(block)...)
		}
	}
	if len(certificates) == 0 {
		return "", fmt.Errorf("%s contains no PEM certificate", name)
	}
	return string(certificates), nil
}
