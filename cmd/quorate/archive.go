package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type ledgerArchiveCmd struct {
	apiFlags `embed:""`
	List     bool `help:"List archived records without archiving more."`
	JSON     bool `name:"json" help:"Print JSON."`
}

// Run archives expired audit records and lists the ranges removed from the journals.
func (c *ledgerArchiveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	request := cl.Archive
	if c.List {
		request = cl.Archived
	}
	p, err := request(ctx)
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	var rows [][]string
	for _, r := range p.Runs {
		file := "dropped"
		if r.File != "" {
			file = filepath.Join(p.Directory, r.File)
		}
		rows = append(rows, []string{strconv.Itoa(int(r.Shard)), fmt.Sprintf("%d-%d", r.First, r.Last), file})
	}
	if len(rows) > 0 {
		table(con.out, "SHARD RECORDS ARCHIVE", rows)
	} else if !c.List {
		say(con.err, "no expired records can be archived yet\n")
	}
	printArchived(con, p.Archived)
	return nil
}

// printArchived reports the records that a listing omits because they were archived or dropped.
func printArchived(con console, list []api.Archived) {
	for _, a := range list {
		where := "dropped without an archive"
		if a.File != "" {
			where = fmt.Sprintf("archived on %s, up to %s", a.NodeID, a.File)
		}
		say(con.err, "shard %d: records 1 to %d are not in the journals: %s\n", a.Shard, a.Records, where)
	}
}
