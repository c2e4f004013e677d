package main

import "github.com/quorate/quorate/node/api"

// onePage holds the flags of paginated list commands.
type onePage struct {
	Limit  int    `default:"100" help:"Maximum number of results, from 1 to 1000."`
	Cursor string `help:"Cursor printed by the previous page."`
	JSON   bool   `name:"json" help:"Print JSON."`
}

// printNextCursor prints the cursor for the next page, if there is one.
func printNextCursor(con console, cursor string) {
	if cursor != "" {
		say(con.err, "more: --cursor=%s\n", cursor)
	}
}

// capability parses an ACTION:TARGET filter. An empty filter matches everything.
func capability(can string) (action, target string, err error) {
	if can == "" {
		return "", "", nil
	}
	if action, target, err = api.SplitCapability(can); err != nil {
		return "", "", usageError{err}
	}
	return action, target, nil
}
