package main

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/node/client"
)

type taskFileCmd struct {
	callerFlags `embed:""`
	ID          string `arg:"" task:"" help:"Task ID, short ID or key."`
	Name        string `arg:"" help:"File name."`
	Output      string `short:"o" env:"-" placeholder:"PATH" help:"Write to this file, which appears only when it is complete. Default: standard output."`
	JSON        bool   `name:"json" help:"Print the file's size, digest and type as JSON. Without --output, download nothing."`
}

func (*taskFileCmd) Help() string {
	return `The command resumes at another node after a failure, and checks the digest.

GET /v1/tasks/ID/files/NAME works at any node, with the viewer role or a ticket. The ETag is the SHA-256 digest. The route supports HEAD, If-Match, If-None-Match, If-Range and a single Range, so "curl -C -" resumes. A request for several ranges gets the whole file.`
}

// Run downloads a file.
func (c *taskFileCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	f, content, err := cl.OpenFile(ctx, c.ID, c.Name)
	if err != nil {
		return err
	}
	defer content.Close()
	if c.Output != "" && c.Output != "-" {
		err = saveWhole(c.Output, content)
	} else if !c.JSON {
		_, err = io.Copy(con.out, content)
	}
	if err != nil || !c.JSON {
		return err
	}
	return printJSON(con.out, f)
}

// saveWhole writes r to a path. A regular file is replaced only if all of r was read.
func saveWhole(path string, r io.Reader) error {
	mode := os.FileMode(0o666)
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if old, err := os.Stat(path); err == nil && !old.Mode().IsRegular() { // a device or a pipe
		return copyTo(path, os.O_WRONLY, 0, r)
	} else if err == nil {
		mode = old.Mode().Perm()
	}
	partial := filepath.Join(filepath.Dir(path), ".quorate-"+rand.Text()[:8]+".part")
	err := copyTo(partial, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode, r)
	if err == nil {
		err = os.Rename(partial, path)
	}
	if err != nil {
		_ = os.Remove(partial) // it may not exist
	}
	return err
}

func copyTo(path string, flag int, mode os.FileMode, r io.Reader) error {
	f, err := os.OpenFile(path, flag, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return errors.Join(err, f.Close())
}
