package main

import (
	"context"

	"github.com/quorate/quorate/cmd/quorate/internal/hostcheck"
)

type blueprintInitCmd struct {
	Server string `env:"-" default:"http://127.0.0.1:11434" placeholder:"URL" help:"Base URL of an Ollama or OpenAI-compatible server. Default: Ollama on this host."`
	Model  string `env:"-" help:"Model to describe. Required if the server has several."`
	ID     string `env:"-" help:"Blueprint ID. Default: derived from the model and the operating system."`
	KeyEnv string `env:"-" placeholder:"NAME" help:"Environment variable that holds the server's API key. The draft contains only its name."`
}

func (*blueprintInitCmd) Help() string {
	return `The command prints a draft for "blueprint submit". It needs no cluster, and only reads the server's list of models.

The recommended memory is this host's. If the server reports the model's size, that is the minimum of memory and disk. The draft claims no speed: "blueprint verify" measures it with the draft's checks, which need curl and awk.`
}

func (c *blueprintInitCmd) Run(ctx context.Context, con console) error {
	d := hostcheck.Draft{Server: c.Server, Model: c.Model, ID: c.ID, KeyEnv: c.KeyEnv}
	if err := d.Validate(); err != nil {
		return usageError{err}
	}
	text, err := d.Markdown(ctx, hostcheck.Detect())
	if err != nil {
		return err
	}
	if _, err := con.out.Write(text); err != nil {
		return err
	}
	return say(con.err, "save and review the draft, then run: quorate blueprint submit FILE\n")
}
