package connect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// checkCredentials verifies that the cluster has the credentials that the agents need. It runs before any file
// is changed.
func (o *Options) checkCredentials(ctx context.Context, cl *client.Client, chosen []*coding.Agent) (err error) {
	if !o.ThroughProxy {
		return nil
	}
	if o.Project {
		return UsageError{errors.New("--through-proxy cannot be combined with --project: other users of the project may not run quorate local")}
	}
	if o.ProxyAddr, err = logins.LoopbackAddress(o.ProxyAddr, 7799); err != nil {
		return UsageError{fmt.Errorf("--local %w", err)}
	}
	stored, err := cl.Credentials(ctx)
	if err != nil {
		return err
	}
	supported := false
	for _, a := range chosen {
		if a.Service == "" {
			continue
		}
		supported = true
		if !slices.ContainsFunc(stored.Credentials, func(x api.Credential) bool { return x.Name == a.Service }) {
			return fmt.Errorf("the cluster has no credential %[1]s for %[2]s; run `quorate credential put %[1]s --preset %[1]s` and enter the API key", a.Service, a.Title)
		}
	}
	if !supported {
		return UsageError{fmt.Errorf("%s does not support a custom model URL", chosen[0].Title)}
	}
	return nil
}

// models returns an agent's model proxy settings from the flags, or else from its saved login.
func (o *Options) models(a *coding.Agent, x *logins.Agent) coding.Models {
	if !o.ThroughProxy || a.Service == "" {
		return x.ModelProxy()
	}
	return (&logins.Agent{Models: "http://" + o.ProxyAddr, Program: a.Name}).ModelProxy()
}

// pingProxy returns an error unless quorate local is serving the agent's cluster.
func pingProxy(ctx context.Context, x *logins.Agent) error {
	err := ping(ctx, &logins.Login{API: []string{x.Models}, Token: x.Token})
	if errors.As(err, new(*api.Error)) {
		err = fmt.Errorf("%s serves another cluster; choose a different address with --local: %w", x.Models, err)
	}
	return err
}

// localService returns the user service that runs quorate local.
func localService(home string, x *logins.Agent) (*service, error) {
	config, err := os.UserConfigDir()
	if err != nil {
		return nil, err
	}
	s := new(service)
	return s, s.configure(home, config, "quorate-local", []string{"local", "--login", x.Program, "--listen", strings.TrimPrefix(x.Models, "http://")})
}

// startLocalProxy starts quorate local if an agent needs it and it is not running.
func (o *Options) startLocalProxy(ctx context.Context, home string, plans []agentPlan) error {
	i := slices.IndexFunc(plans, func(p agentPlan) bool { return p.models.Local != "" })
	if i < 0 {
		return nil
	}
	x := plans[i].login
	if err := pingProxy(ctx, x); err == nil || errors.As(err, new(*api.Error)) {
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
		if err = pingProxy(ctx, x); err == nil || time.Now().After(end) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("%w\n  quorate local is not responding; check `%s`", err, s.logs)
	}
	return display.Say(o.Out, "quorate local serves the cluster at %s whenever you are logged in\n", x.Models)
}

// restartLocalProxy is like startLocalProxy, but only if the user has agreed to the service before.
func (o *Options) restartLocalProxy(ctx context.Context, home string, plans []agentPlan) error {
	s, err := localService(home, new(logins.Agent))
	if err == nil && s.installed() {
		return o.startLocalProxy(ctx, home, plans)
	}
	return nil
}

// stopLocalProxy stops quorate local. If another agent still needs the proxy, it restarts the proxy with
// that agent's login.
func (o *Options) stopLocalProxy(ctx context.Context, home string) error {
	var remaining *logins.Agent
	for _, x := range logins.Agents() {
		if x.Models != "" {
			remaining = x
		}
	}
	if o.DryRun && remaining != nil {
		return nil
	}
	s, err := localService(home, &logins.Agent{Models: "http://127.0.0.1:7799"})
	if err != nil || !s.installed() {
		return err
	}
	if err := s.stop(ctx); err != nil {
		return err
	}
	if remaining == nil {
		return display.Say(o.Out, "%s  removed; quorate local stopped\n", s.unit)
	}
	if s, err = localService(home, remaining); err != nil {
		return err
	}
	return s.start(ctx, home)
}

// CheckProxy returns doctor warnings for agents that cannot reach the model proxy.
func CheckProxy(ctx context.Context) (list []api.DoctorCheck) {
	for _, x := range logins.Agents() {
		if x.Models == "" {
			continue
		}
		if err := pingProxy(ctx, x); err != nil {
			list = append(list, api.DoctorCheck{Layer: 2, Name: "coding agents", Status: "warn", Detail: fmt.Sprintf("%s cannot reach its model: %v", x.Program, err),
				Hint: "start `quorate local --login " + x.Program + " --listen " + strings.TrimPrefix(x.Models, "http://") + "`, or run `quorate connect` again"})
		}
	}
	return list
}

// ping checks that the cluster accepts a login.
func ping(ctx context.Context, x *logins.Login) error {
	cl, err := x.Client(time.Second, nil)
	if err != nil {
		return err
	}
	defer cl.Close()
	return logins.Ping(ctx, cl)
}
