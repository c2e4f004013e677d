package link

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/api/textfile"
)

// File is the content of a link file, which "quorate site add" writes as JSON. It is a secret. It does not expire.
type File struct {
	Site      string   `json:"site"`
	Addresses []string `json:"addresses"` // the hub's API URLs; the link dials no others
	Token     string   `json:"token"`

	// With neither of these, an https address is verified against the system's CAs.
	Authority string `json:"authority,omitempty"` // the fingerprint of the hub's own CA
	CA        string `json:"ca,omitempty"`        // the certificates of other CAs, as PEM
}

// ReadFile reads a link file.
func ReadFile(name string) (File, error) {
	content, err := textfile.ReadFile(name)
	if err != nil {
		return File{}, err
	}
	var f File
	if err = json.Unmarshal(content, &f); err == nil {
		err = f.check()
	}
	if err != nil {
		return File{}, fmt.Errorf("%s is not a link file: %w; copy it from the hub again, or create one there with quorate site add", name, err)
	}
	return f, nil
}

func (f *File) check() error {
	if f.Site == "" || len(f.Addresses) == 0 {
		return errors.New("it lacks the site's name or the hub's addresses")
	}
	_, err := f.tls()
	return err
}

// tls returns nil for the default settings.
func (f *File) tls() (*tls.Config, error) {
	switch {
	case f.Authority != "":
		return authority.Pin(f.Authority)
	case f.CA != "":
		roots := x509.NewCertPool()
		if !roots.AppendCertsFromPEM([]byte(f.CA)) {
			return nil, errors.New("its ca has no certificate")
		}
		return &tls.Config{RootCAs: roots, NextProtos: clusterHints([]byte(f.CA))}, nil
	}
	return nil, nil
}

// clusterHints returns the ALPN protocols that ask a hub for a chain back to one of the given CAs. It returns nil unless
// all are cluster CAs, because a hint also makes a node withhold its certificate from another CA.
func clusterHints(certificates []byte) (protocols []string) {
	for block, rest := pem.Decode(certificates); block != nil; block, rest = pem.Decode(rest) {
		ca, err := x509.ParseCertificate(block.Bytes)
		if err != nil || ca.Subject.CommonName != authority.CommonName {
			return nil
		}
		protocols = append(protocols, authority.Hint(authority.Of(ca)))
	}
	return append(protocols, "http/1.1")
}
