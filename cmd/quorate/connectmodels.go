package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// throughProxy holds the flags that route coding agents' model calls through the cluster.
type throughProxy struct {
	ThroughProxy bool   `help:"Route the agents' model calls through the cluster's credential proxy, so that no agent holds the API key."`
	Local        string `default:"127.0.0.1:7799" help:"Address of quorate local for --through-proxy. It is started if it is not running."`
}

// check verifies that the cluster has the credentials that the agents need. It runs before any file
// is changed.
func (c *throughProxy) check(ctx context.Context, cl *client.Client, chosen []*coding.Agent, project bool) (err error) {
	if !c.ThroughProxy {
		return nil
	}
	if project {
		return usageError{errors.New("--through-proxy cannot be combined with --project: other users of the project may not run quorate local")}
	}
	if c.Local, err = onLoopback(c.Local); err != nil {
		return usageError{fmt.Errorf("--local %w", err)}
	}
	there, err := cl.Credentials(ctx)
	if err != nil {
		return err
	}
	able := false
	for _, a := range chosen {
		if a.Service == "" {
			continue
		}
		able = true
		if !slices.ContainsFunc(there.Credentials, func(x api.Credential) bool { return x.Name == a.Service }) {
			return fmt.Errorf("the cluster has no credential %[1]s for %[2]s; run `quorate credential put %[1]s --preset %[1]s` and enter the API key", a.Service, a.Title)
		}
	}
	if !able {
		return usageError{fmt.Errorf("%s does not support a custom model URL", chosen[0].Title)}
	}
	return nil
}

// models returns an agent's model proxy settings from the flags, or else from its saved login.
func (c *throughProxy) models(a *coding.Agent, x *agentLogin) coding.Models {
	if !c.ThroughProxy || a.Service == "" {
		return x.models()
	}
	return (&agentLogin{Models: "http://" + c.Local, host: a.Name}).models()
}

// callModels saves the model proxy address and writes the agent's token file.
func (p *agentPlan) callModels() error {
	if p.models.Local == "" {
		return nil
	}
	p.login.Models = p.models.Local
	if err := os.MkdirAll(filepath.Dir(p.models.Token), 0o700); err != nil {
		return err
	}
	if err := replace(p.models.Token, []byte(p.login.Token), 0o600); err != nil {
		return err
	}
	return p.login.save()
}

// local returns an error unless quorate local is serving the agent's cluster.
func (x *agentLogin) local(ctx context.Context) error {
	_, err := withClient(apiFlags{API: []string{x.Models}, Token: x.Token, Patience: time.Second}, func(cl *client.Client) (api.TaskPage, error) {
		return cl.Tasks(ctx, api.TaskFilter{Limit: 1})
	})
	if errors.As(err, new(*api.Error)) {
		err = fmt.Errorf("%s serves another cluster; choose a different address with --local: %w", x.Models, err)
	}
	return err
}

// localService returns the user service that runs quorate local.
func localService(home string, x *agentLogin) (*service, error) {
	config, err := os.UserConfigDir()
	if err != nil {
		return nil, err
	}
	s := new(service)
	return s, s.configure(home, config, "quorate-local", []string{"local", "--login", x.host, "--listen", strings.TrimPrefix(x.Models, "http://")})
}

// serve starts quorate local if an agent needs it and it is not running.
func (c *connectCmd) serve(ctx context.Context, con console, home string, plans []agentPlan) error {
	i := slices.IndexFunc(plans, func(p agentPlan) bool { return p.models.Local != "" })
	if i < 0 {
		return nil
	}
	x := plans[i].login
	if err := x.local(ctx); err == nil || errors.As(err, new(*api.Error)) {
		return err
	}
	s, err := localService(home, x)
	if err != nil {
		return err
	}
	if err := s.reachable(ctx); err != nil {
		return err
	}
	if err := s.start(ctx, home); err != nil {
		return err
	}
	for end := time.Now().Add(startTimeout); ; time.Sleep(100 * time.Millisecond) { // poll: there is no readiness signal
		if err = x.local(ctx); err == nil || time.Now().After(end) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("%w\n  quorate local is not responding; check `%s`", err, s.logs)
	}
	return say(con.out, "quorate local serves the cluster at %s whenever you are logged in\n", x.Models)
}

// stopLocalProxy stops quorate local, or restarts it with another agent's login if one still needs it.
func (c *disconnectCmd) stopLocalProxy(ctx context.Context, con console, home string) error {
	var left *agentLogin
	for _, x := range codingLogins() {
		if x.Models != "" {
			left = x
		}
	}
	if c.DryRun && left != nil {
		return nil
	}
	s, err := localService(home, &agentLogin{Models: "http://127.0.0.1:7799"})
	if err != nil || !s.installed() {
		return err
	}
	if err := s.stop(ctx); err != nil {
		return err
	}
	if left == nil {
		return say(con.out, "%s  removed; quorate local stopped\n", s.unit)
	}
	if s, err = localService(home, left); err != nil {
		return err
	}
	return s.start(ctx, home)
}

// checkLocal returns doctor warnings for agents that cannot reach the model proxy.
func checkLocal(ctx context.Context) (list []api.DoctorCheck) {
	for _, x := range codingLogins() {
		if x.Models == "" {
			continue
		}
		if err := x.local(ctx); err != nil {
			list = append(list, api.DoctorCheck{Layer: 2, Name: "coding agents", Status: "warn", Detail: fmt.Sprintf("%s cannot reach its model: %v", x.host, err),
				Hint: "start `quorate local --login " + x.host + " --listen " + strings.TrimPrefix(x.Models, "http://") + "`, or run `quorate connect` again"})
		}
	}
	return list
}
