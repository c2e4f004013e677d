package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/logins"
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

	Batch  batchCmd  `cmd:"" help:"Run a script for each input line, and resume where it stopped."`
	Submit submitCmd `cmd:"" help:"Submit tasks."`
	Task   taskCmd   `cmd:"" help:"Inspect, approve, retry and cancel tasks."`
	Limit  limitCmd  `cmd:"" help:"Limit the concurrency and rate of tasks."`
	Step   stepCmd   `cmd:"" help:"Run a command once in a task's script, and save its output."`
	Action actionCmd `cmd:"" help:"Run a side effect without repeating it."`
	Agent  agentCmd  `cmd:"" help:"Run and manage agents."`

	Crew        crewCmd        `cmd:"" help:"Have coding agents implement, test and merge a backlog."`
	Keyed       keyedCmd       `cmd:"" help:"Send messages to keyed workflows, and read their state."`
	Schedule    scheduleCmd    `cmd:"" help:"Submit tasks on a cron schedule."`
	Declaration declarationCmd `cmd:"" help:"List and delete handlers' options."`

	Reservation reservationCmd `cmd:"" help:"Reserve files and resources."`
	Handoff     handoffCmd     `cmd:"" help:"Transfer a running task."`
	Message     messageCmd     `cmd:"" help:"Send and read messages."`
	Pitfall     pitfallCmd     `cmd:"" help:"Share known problems and fixes."`

	Gate       gateCmd       `cmd:"" help:"Manage checks on task results."`
	Eval       evalCmd       `cmd:"" help:"Score agents on test cases."`
	Blueprint  blueprintCmd  `cmd:"" help:"Manage tested model and hardware setups."`
	Compliance complianceCmd `cmd:"" help:"Manage rule packs and reports."`
	Ledger     ledgerCmd     `cmd:"" help:"Query and verify the audit log."`

	Fleet      fleetCmd      `cmd:"" help:"Manage tenants and their quotas."`
	Token      tokenCmd      `cmd:"" help:"Manage API tokens."`
	Credential credentialCmd `cmd:"" help:"Manage secrets for outbound calls."`
	Budget     budgetCmd     `cmd:"" help:"Limit the cost and rate of proxied calls."`
	Webhook    webhookCmd    `cmd:"" help:"Manage webhooks."`
	Local      localCmd      `cmd:"" help:"Run a local proxy to the cluster."`

	Start   startCmd   `cmd:"" help:"Run a node."`
	Status  statusCmd  `cmd:"" help:"Show cluster status."`
	Doctor  doctorCmd  `cmd:"" help:"Diagnose problems."`
	Pause   pauseCmd   `cmd:"" help:"Pause a fleet, a capability or a task tree until resume."`
	Resume  resumeCmd  `cmd:"" help:"End a pause."`
	Apply   applyCmd   `cmd:"" help:"Apply configuration files, such as those from export."`
	Export  exportCmd  `cmd:"" help:"Print the configuration for apply."`
	Node    nodeCmd    `cmd:"" help:"Add, drain and remove nodes."`
	Keygen  keygenCmd  `cmd:"" help:"Generate a cluster key."`
	Cluster clusterCmd `cmd:"" help:"Manage the CA, the cluster key and replication."`
	Backup  backupCmd  `cmd:"" help:"Back up a cluster, and verify backups."`
	Restore restoreCmd `cmd:"" help:"Restore a cluster."`

	Site siteCmd `cmd:"" help:"Add, list, replace and remove a hub's edge sites."`
	Link linkCmd `cmd:"" help:"Link an edge site to its hub."`

	Bench      benchCmd      `cmd:"" help:"Measure throughput, latency, memory and failover time."`
	Chaos      chaosCmd      `cmd:"" help:"Inject crashes and partitions, and check the guarantees."`
	Hook       hookCmd       `cmd:"" help:"Handle coding agent and git hooks."`
	Completion completionCmd `cmd:"" help:"Print a shell completion script."`
	Version    versionCmd    `cmd:"" help:"Print the version."`
	Help       helpCmd       `cmd:"" help:"Search the manual, or show a page, a command or an error code."`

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
	// TokenFile applies only without Token.
	TokenFile string `placeholder:"FILE" help:"File with the bearer token. A running agent follows changes to it." env:"QUORATE_TOKEN_FILE"`
	// Patience is the retry timeout. It starts at the first failure, so it does not limit long polls.
	Patience time.Duration `default:"10s" help:"How long to retry while the cluster is unavailable; 0 retries forever."`
	// The TLS flags apply only to https:// addresses.
	TLSCA   string                 `name:"tls-ca" placeholder:"FILE" help:"CA certificates (PEM) or cluster CA fingerprint (sha256:…) for verifying https:// addresses. Default: the saved login's CA, or the system roots." env:"QUORATE_TLS_CA"`
	TLSCert string                 `name:"tls-cert" placeholder:"FILE" help:"Client certificate (PEM)." env:"QUORATE_TLS_CERT"`
	TLSKey  string                 `name:"tls-key" placeholder:"FILE" help:"Private key (PEM) for --tls-cert." env:"QUORATE_TLS_KEY"`
	actor   string                 // caller name for the audit log; if empty, the node records the remote address
	onNewCA func(authority string) // called with the new CA fingerprint after a key rotation

	defaulted  bool          // no flag, variable or login gave an address
	fileToken  string        // the content of TokenFile at the start; a command may replace Token
	savedToken func() string // reads the token again, if it is a saved login's
}

const defaultAPI = "http://127.0.0.1:7700"

// dialNode replaces the network in tests.
var dialNode func(ctx context.Context, network, addr string) (net.Conn, error)

func (f apiFlags) client() (*client.Client, error) { return f.clientWithRetry(f.Patience) }

// ProvideClient lets kong pass a client to every Run method that has such a parameter. The client
// lives until the process exits.
func (f *apiFlags) ProvideClient() (*client.Client, error) { return f.client() }

// callerFlags are apiFlags for commands that the audit log attributes to the calling agent or user.
type callerFlags struct{ apiFlags }

// ProvideClient is like apiFlags.ProvideClient, but first sets the caller's name for the audit log.
func (f *callerFlags) ProvideClient() (*client.Client, error) {
	f.actor = callerName("")
	return f.client()
}

// clientWithRetry returns a client that retries for the given duration, or forever if it is 0. Of several
// addresses, it starts with one whose node is ready.
func (f apiFlags) clientWithRetry(patience time.Duration) (*client.Client, error) {
	cfg := client.Config{URLs: f.API, Token: f.Token, Actor: f.actor, Patience: patience, Dial: dialNode}
	if f.fileToken != "" && f.Token == f.fileToken {
		cfg.Token = ""
		cfg.TokenFile = f.TokenFile
	} else {
		cfg.ReloadToken = f.savedToken
	}
	if f.defaulted && slices.Equal(f.API, []string{defaultAPI}) {
		cfg.URLs = nil // the client has the same default, and then explains a refused connection
	}
	c, err := logins.NewClient(cfg, logins.TLS{CA: f.TLSCA, Cert: f.TLSCert, Key: f.TLSKey, OnNewCA: f.onNewCA})
	if err != nil {
		return nil, asUsage(err)
	}
	c.PreferReady(context.Background())
	return c, nil
}

// AfterApply fills in missing connection flags from the saved login. An explicit --login overrides
// environment variables.
func (f *apiFlags) AfterApply(k *kong.Context) error {
	explicit := explicitFlags(k)
	if explicit["token-file"] && !explicit["token"] {
		f.Token = ""
	}
	if explicit["login"] {
		if !explicit["token-file"] {
			f.TokenFile = ""
		}
		if !explicit["api"] {
			f.API = nil
		}
		if !explicit["token"] {
			f.Token = ""
		}
		if !explicit["tls-ca"] {
			f.TLSCA = ""
		}
	}
	return f.complete()
}

// explicitFlags returns the names of the flags on the command line, as opposed to those set by variables.
func explicitFlags(k *kong.Context) map[string]bool {
	explicit := map[string]bool{}
	for _, p := range k.Path {
		if p.Flag != nil {
			explicit[p.Flag.Name] = true
		}
	}
	return explicit
}

// complete fills in missing connection flags from a saved login. Unless --login is set, a saved token is
// sent only to the addresses that were saved with it.
func (f *apiFlags) complete() error {
	all, err := logins.Read()
	if err != nil {
		return err
	}
	if f.Token == "" && f.TokenFile != "" {
		if f.fileToken, err = client.ReadTokenFile(f.TokenFile); err != nil {
			return err
		}
		f.Token = f.fileToken
	}
	var x *logins.Login
	switch {
	case f.Login != "":
		if x = all.Clusters[f.Login]; x == nil {
			if a := logins.OfAgent(f.Login); a != nil {
				x = &a.Login
			}
		}
		if x == nil {
			return fmt.Errorf("--login %s: no such login; run `quorate login` to list them", f.Login)
		}
	case len(f.API) > 0:
		x = all.At(f.API)
	default:
		x = all.Clusters[all.Last]
	}
	if x != nil {
		if len(f.API) == 0 {
			f.API = x.API
		}
		if f.Token == "" && x.Token != "" {
			f.savedToken = tokenReloader(all.Clusters, x)
		}
		f.Token = cmp.Or(f.Token, x.Token)
		if f.TLSCA == "" {
			f.TLSCA, f.onNewCA = x.CA(), x.Follow
		}
	}
	if len(f.API) == 0 {
		f.API, f.defaulted = []string{defaultAPI}, true
	}
	return nil
}

// tokenReloader returns a function that reads a login's current token, or "". The cluster's name and an address must
// both match, because several clusters may share either.
func tokenReloader(clusters map[string]*logins.Login, x *logins.Login) func() string {
	var name string
	for key, login := range clusters {
		if login == x {
			name = key
		}
	}
	return func() string {
		all, err := logins.Read()
		if err != nil {
			return "" // the caller reports the refusal of the old token
		}
		maps.DeleteFunc(all.Clusters, func(key string, _ *logins.Login) bool { return key != name })
		if now := all.At(x.API); now != nil {
			return now.Token
		}
		return ""
	}
}
