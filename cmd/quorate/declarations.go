package main

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

type declarationCmd struct {
	List   declarationListCmd   `cmd:"" help:"List the options that handlers have declared."`
	Remove declarationRemoveCmd `cmd:"" help:"Delete a declaration. Existing tasks keep their options."`
}

func (*declarationCmd) Help() string {
	return `A worker stores its handlers' options in its own fleet when it starts, and replaces those of earlier workers. They fill the fields that a submission to that fleet leaves unset. An exact capability takes precedence over a wildcard.

A submission cannot lower an effect's guarantee or number of approvers. An effect that is submitted without a key gets a random one. A declared deadline counts from the end of the task's delay. A declared data class replaces the fleet's default class only if that is public or internal, and less sensitive.

A declaration may have 2 KiB. A fleet may have 1024, and the cluster 8192. Deleting one needs the role admin.`
}

type declarationListCmd struct {
	clusterView `embed:""`
	Fleet       string `env:"-" help:"Filter by fleet."`
}

func (c *declarationListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Declarations(ctx, c.Fleet)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	for _, d := range v.Declarations {
		for _, warning := range d.Warnings {
			say(con.err, "warning: fleet %s: %s\n", text.Shown(d.FleetID), text.Shown(warning))
		}
	}
	return printList(con.out, "FLEET CAPABILITY AGENT OPTIONS", v.Declarations, func(d api.StoredDeclaration) []string {
		return []string{d.FleetID, d.Action + ":" + d.Target, d.UpdatedBy, formatDeclaredOptions(d.Declaration)}
	})
}

// formatDeclaredOptions returns the options as NAME=JSON pairs.
func formatDeclaredOptions(d api.Declaration) string {
	var fields map[string]json.RawMessage
	encoded, _ := json.Marshal(d) // d was decoded from JSON, so neither call fails
	_ = json.Unmarshal(encoded, &fields)
	var options []string
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if name != "action" && name != "target" {
			options = append(options, name+"="+string(fields[name]))
		}
	}
	return strings.Join(options, " ")
}

type declarationRemoveCmd struct {
	callerFlags `embed:""`
	Capability  string `arg:"" name:"action:target" help:"Capability of the declaration."`
	Fleet       string `help:"Fleet of the declaration. Default: the token's fleet, or default."`
}

func (c *declarationRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if err := cl.RemoveDeclaration(ctx, c.Fleet, c.Capability); err != nil {
		return err
	}
	return say(con.out, "deleted the declaration of %s; the next worker that starts with this handler stores it again\n", c.Capability)
}
