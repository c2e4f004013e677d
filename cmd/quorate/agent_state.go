package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/node/client/execagent"
)

// agentStateFlags selects where an agent keeps the outcomes that the cluster has not acknowledged.
type agentStateFlags struct {
	StateDir     string `placeholder:"DIR" help:"Directory for outcomes that the cluster has not acknowledged. Default: ~/.local/state/quorate/agents."`
	SaveOutcomes bool   `negatable:"" default:"true" help:"Keep outcomes on disk through an outage and a restart."`
}

// newAgent creates an agent with its state directory. Only the default directory may be unusable, because an agent
// must also run on a read-only file system.
func (f agentStateFlags) newAgent(cfg execagent.Config) (*execagent.Agent, error) {
	cfg.StateDir = f.StateDir
	switch {
	case f.StateDir != "" && !f.SaveOutcomes:
		return nil, errors.New("--state-dir cannot be combined with --no-save-outcomes")
	case f.StateDir != "" || !f.SaveOutcomes:
		return execagent.New(cfg)
	}
	a, err := agentWithDefaultState(cfg)
	if !errors.Is(err, execagent.ErrStateDir) {
		return a, err
	}
	cfg.Logger.Warn("outcomes are kept only in memory; set --state-dir to a writable directory", "layer", "L1", "error", err)
	return execagent.New(cfg)
}

func agentWithDefaultState(cfg execagent.Config) (*execagent.Agent, error) {
	base, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":") // set by systemd
	if !filepath.IsAbs(base) {
		base = os.Getenv("XDG_STATE_HOME")
	}
	if !filepath.IsAbs(base) {
		home, err := os.UserHomeDir()
		if err != nil {
			return nil, fmt.Errorf("%w: %w", execagent.ErrStateDir, err)
		}
		base = filepath.Join(home, ".local", "state")
	}
	cfg.StateDir = filepath.Join(base, "quorate", "agents")
	return execagent.New(cfg)
}
