package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client"
)

// cli defines every command and global flag. The layout of the top-level help is in help.go.
type cli struct {
	Config      kong.ConfigFlag `env:"-" help:"YAML file with flag names as keys (data-dir: /var/lib/quorate). Flags and QUORATE_* variables override it." placeholder:"FILE"`
	ShowVersion versionFlag     `name:"version" env:"-" help:"Print the version."`

	Dev        devCmd        `cmd:"" help:"Run a local development cluster."`
	Connect    connectCmd    `cmd:"" help:"Configure coding agents to use Quorate."`
	Disconnect disconnectCmd `cmd:"" help:"Restore coding agents' settings."`
	Login      loginCmd      `cmd:"" help:"Log in to a cluster."`
	Console    consoleCmd    `cmd:"" help:"Open the web console."`

	Submit submitCmd `cmd:"" help:"Submit tasks."`
	Task   taskCmd   `cmd:"" help:"Inspect, approve, retry and cancel tasks."`
	Action actionCmd `cmd:"" help:"Run a side effect without repeating it."`
	Agent  agentCmd  `cmd:"" help:"Run and manage agents."`

	Reservation reservationCmd `cmd:"" help:"Reserve files and resources."`
	Handoff     handoffCmd     `cmd:"" help:"Transfer a running task."`
	Message     messageCmd     `cmd:"" help:"Send and read messages."`
	Pitfall     pitfallCmd     `cmd:"" help:"Share known problems and fixes."`

	Gate       gateCmd       `cmd:"" help:"Manage checks on task results."`
	Eval       evalCmd       `cmd:"" help:"Score agents on test cases."`
	Blueprint  blueprintCmd  `cmd:"" help:"Manage tested model and hardware setups."`
	Compliance complianceCmd `cmd:"" help:"Manage rule packs and reports."`
	Ledger     ledgerCmd     `cmd:"" help:"Query and verify the audit log."`

	Token      tokenCmd      `cmd:"" help:"Manage API tokens."`
	Credential credentialCmd `cmd:"" help:"Manage secrets for outbound calls."`
	Budget     budgetCmd     `cmd:"" help:"Set spending and rate limits."`
	Webhook    webhookCmd    `cmd:"" help:"Manage webhooks."`
	Local      localCmd      `cmd:"" help:"Run a local proxy to the cluster."`

	Start   startCmd   `cmd:"" help:"Run a node."`
	Status  statusCmd  `cmd:"" help:"Show cluster status."`
	Doctor  doctorCmd  `cmd:"" help:"Diagnose problems."`
	Node    nodeCmd    `cmd:"" help:"Add, drain and remove nodes."`
	Keygen  keygenCmd  `cmd:"" help:"Generate a cluster key."`
	Cluster clusterCmd `cmd:"" help:"Rotate the cluster key."`
	Backup  backupCmd  `cmd:"" help:"Back up a cluster."`
	Restore restoreCmd `cmd:"" help:"Restore a cluster."`

	Bench      benchCmd      `cmd:"" help:"Run benchmarks."`
	Chaos      chaosCmd      `cmd:"" help:"Run fault-injection tests."`
	Hook       hookCmd       `cmd:"" help:"Handle coding agent and git hooks."`
	Completion completionCmd `cmd:"" help:"Print a shell completion script."`
	Version    versionCmd    `cmd:"" help:"Print the version."`
	Help       helpCmd       `cmd:"" help:"Show help for a command, a documentation page or an error code."`

	Complete completeCmd `cmd:"" hidden:"" help:"List completions for the last word. Used by the shell completion scripts."`
	Manual   manualCmd   `cmd:"" hidden:"" help:"Generate man pages."`

	// Shortcuts for the reservation subcommands.
	Reserve      reservationHoldCmd    `cmd:"" hidden:"" help:"Reserve files or a named resource for an agent."`
	Release      reservationReleaseCmd `cmd:"" hidden:"" help:"Release reservations."`
	Reservations reservationListCmd    `cmd:"" hidden:"" help:"List held and queued reservations."`
}

// apiFlags are the connection flags shared by all client commands.
type apiFlags struct {
	API   []string `name:"api" help:"Comma-separated node API addresses, or unix:PATH for the admin.sock in a local node's data directory. Default: the saved login, or http://127.0.0.1:7700." env:"QUORATE_API"`
	Login string   `placeholder:"NAME" help:"Saved login to use. Default: the most recent quorate login."`
	Token string   `help:"Bearer token. Default: the saved login's token." env:"QUORATE_TOKEN"`
	// Patience is measured from the first failure, so it does not limit long polls.
	Patience time.Duration `default:"10s" help:"How long to retry while the cluster is unavailable; 0 retries forever."`
	// For https:// addresses.
	TLSCA   string                 `name:"tls-ca" placeholder:"FILE" help:"CA certificates (PEM) or cluster CA fingerprint (sha256:…) for verifying https:// addresses. Default: the saved login's CA, or the system roots." env:"QUORATE_TLS_CA"`
	TLSCert string                 `name:"tls-cert" placeholder:"FILE" help:"Client certificate (PEM)." env:"QUORATE_TLS_CERT"`
	TLSKey  string                 `name:"tls-key" placeholder:"FILE" help:"Private key (PEM) for --tls-cert." env:"QUORATE_TLS_KEY"`
	actor   string                 // caller name for the audit log; if empty, the node records the remote address
	onNewCA func(authority string) // called with the new CA fingerprint after a key rotation
}

func (f apiFlags) client() (*client.Client, error) { return f.clientWithRetry(f.Patience) }

// clientWithRetry returns a client that retries for the given duration, or forever if it is 0.
func (f apiFlags) clientWithRetry(patience time.Duration) (*client.Client, error) {
	conf, err := f.tls()
	if err != nil {
		return nil, usageError{err}
	}
	c, err := client.New(client.Config{URLs: f.API, Token: f.Token, Actor: f.actor, Traceparent: os.Getenv("TRACEPARENT"), Patience: patience, TLS: conf, Lines: true})
	if err != nil {
		return nil, usageError{err}
	}
	return c, nil
}

// withClient creates a client, calls question with it, and closes it.
func withClient[T any](f apiFlags, question func(*client.Client) (T, error)) (answer T, err error) {
	cl, err := f.client()
	if err != nil {
		return answer, err
	}
	defer cl.Close()
	return question(cl)
}

func (f apiFlags) tls() (*tls.Config, error) {
	if f.TLSCA == "" && f.TLSCert == "" && f.TLSKey == "" {
		return nil, nil
	}
	if (f.TLSCert == "") != (f.TLSKey == "") {
		return nil, errors.New("--tls-cert and --tls-key must be used together")
	}
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if strings.HasPrefix(f.TLSCA, authority.Scheme) {
		var err error
		if conf, err = authority.Follow(f.TLSCA, f.onNewCA); err != nil {
			return nil, fmt.Errorf("--tls-ca: %w", err)
		}
	} else if f.TLSCA != "" {
		b, err := readPEM(f.TLSCA)
		if err != nil {
			return nil, fmt.Errorf("--tls-ca: %w", err)
		}
		if conf.RootCAs = x509.NewCertPool(); !conf.RootCAs.AppendCertsFromPEM(b) {
			return nil, fmt.Errorf("--tls-ca: %s contains no PEM certificate", f.TLSCA)
		}
	}
	if f.TLSCert != "" {
		cert, err := readPEM(f.TLSCert)
		key, keyErr := readPEM(f.TLSKey)
		if err = errors.Join(err, keyErr); err != nil {
			return nil, fmt.Errorf("--tls-cert, --tls-key: %w", err)
		}
		c, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("--tls-cert, --tls-key: %w", err)
		}
		conf.Certificates = []tls.Certificate{c}
	}
	return conf, nil
}

// readPEM reads a certificate or key file. It accepts a byte-order mark and UTF-16, and does not
// validate the encoding of text outside the PEM blocks.
func readPEM(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(textfile.NewReader(f))
}
