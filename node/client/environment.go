package client

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/api/textfile"
)

// Connection says how to reach a cluster. Its fields win over the QUORATE_* variables, which win
// over the login that `quorate login` saved.
type Connection struct {
	URLs  []string // default QUORATE_API
	Token string   // default QUORATE_TOKEN, or the content of the file QUORATE_TOKEN_FILE
	CA    string   // a CA fingerprint (sha256:…) or the path of a PEM file; default QUORATE_TLS_CA
	// Login names a saved login, which then wins over the variables. The default is QUORATE_LOGIN,
	// the login that was saved with one of the URLs, or without URLs the most recent one.
	Login  string
	Logger *slog.Logger // default slog.Default()
}

// Config returns the configuration for [New]. It also reads QUORATE_TLS_CERT, QUORATE_TLS_KEY and
// QUORATE_PATIENCE. A pinned CA follows key rotations, and the saved login is updated with it.
func (c Connection) Config() (cfg Config, err error) {
	tokenFile := ""
	if c.Login == "" {
		tokenFile = os.Getenv("QUORATE_TOKEN_FILE")
		c.Login = os.Getenv("QUORATE_LOGIN")
		c.Token, c.CA = cmp.Or(c.Token, os.Getenv("QUORATE_TOKEN")), cmp.Or(c.CA, os.Getenv("QUORATE_TLS_CA"))
		if len(c.URLs) == 0 {
			c.URLs = strings.Fields(strings.ReplaceAll(os.Getenv("QUORATE_API"), ",", " "))
		}
	}
	saved, err := findLogin(c.Login, c.URLs)
	if err != nil {
		return cfg, fmt.Errorf("client: %w", err)
	}
	if cfg = (Config{URLs: c.URLs, Token: cmp.Or(c.Token, saved.Token)}); len(cfg.URLs) == 0 {
		cfg.URLs = saved.API
	}
	if c.Token == "" && tokenFile != "" {
		cfg.Token = ""
		cfg.TokenFile = tokenFile
	} else if c.Token == "" && saved.Token != "" {
		cfg.ReloadToken = saved.reloadToken
	}
	if text := os.Getenv("QUORATE_PATIENCE"); text != "" {
		if cfg.Patience, err = time.ParseDuration(text); err != nil {
			return cfg, fmt.Errorf("client: QUORATE_PATIENCE: %w", err)
		}
	}
	ca := strings.TrimSpace(cmp.Or(c.CA, saved.TLSCA, saved.Authority))
	if ca != "" && len(cfg.URLs) == 0 {
		return cfg, fmt.Errorf("client: the CA %s is set, but no address; set QUORATE_API", ca)
	}
	for _, u := range cfg.URLs {
		if ca != "" && strings.HasPrefix(strings.ToLower(strings.TrimSpace(u)), "http:") {
			return cfg, fmt.Errorf("client: %s does not use TLS, so the CA %s cannot be checked; use https://HOST:PORT", u, ca)
		}
	}
	if cfg.TLS, err = tlsConfig(ca, c.saveRotation); err != nil {
		return cfg, fmt.Errorf("client: %w", err)
	}
	return cfg, nil
}

func (c Connection) saveRotation(old, next string) {
	if c.CA != "" { // the fingerprint is not from a login
		return
	}
	if err := saveFingerprint(old, next); err != nil {
		cmp.Or(c.Logger, slog.Default()).Warn("cannot save the cluster's new CA fingerprint", "layer", "L2", "error", err)
	}
}

// tlsConfig returns nil if nothing is configured.
func tlsConfig(ca string, rotated func(old, next string)) (conf *tls.Config, err error) {
	cert, key := os.Getenv("QUORATE_TLS_CERT"), os.Getenv("QUORATE_TLS_KEY")
	conf = &tls.Config{MinVersion: tls.VersionTLS12}
	switch {
	case (cert == "") != (key == ""):
		return nil, errors.New("QUORATE_TLS_CERT and QUORATE_TLS_KEY must be used together")
	case ca == "" && cert == "":
		return nil, nil
	case strings.HasPrefix(strings.ToLower(ca), authority.Scheme):
		if conf, err = movingPin(strings.ToLower(ca), rotated); err != nil {
			return nil, err
		}
	case ca != "":
		b, err := textfile.ReadFile(ca)
		if err != nil {
			return nil, err
		}
		if conf.RootCAs = x509.NewCertPool(); !conf.RootCAs.AppendCertsFromPEM(b) {
			return nil, fmt.Errorf("%s contains no PEM certificate", ca)
		}
	}
	if cert != "" {
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("QUORATE_TLS_CERT, QUORATE_TLS_KEY: %w", err)
		}
		conf.Certificates = []tls.Certificate{pair}
	}
	return conf, nil
}

// movingPin pins a CA, and replaces the pin when a server presents a newer CA that it has signed.
// From then on the old CA is rejected, because a removed node still has its key.
func movingPin(pin string, rotated func(old, next string)) (*tls.Config, error) {
	conf, err := authority.Pin(pin)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex // guards pin
	conf.VerifyConnection = func(s tls.ConnectionState) error {
		mu.Lock()
		defer mu.Unlock()
		current, err := authority.Follow(pin, func(next string) {
			rotated(pin, next)
			pin = next
		})
		if err != nil {
			return err
		}
		return current.VerifyConnection(s)
	}
	return conf, nil
}

// commandTask returns the task whose command this program is, or "".
func commandTask() string {
	const idLength = 27
	id := os.Getenv("QUORATE_TASK_ID")
	if len(id) != idLength || id[0] != 't' || strings.Trim(id, "0123456789abcdefghijklmnopqrstuv") != "" {
		return ""
	}
	return id
}
