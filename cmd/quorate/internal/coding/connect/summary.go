package connect

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
)

// showResult prints whether the agent is connected, and the user's next steps.
func (p *agentPlan) showResult(out io.Writer) {
	if slices.ContainsFunc(p.files, func(f filePlan) bool { return f.problem != nil }) {
		display.Say(out, "%s is not fully connected.\n", p.Title)
		return
	}
	if p.unknownRelease {
		display.Say(out, "`%s --version` did not run, so the hook for usage limits was left out: a limit is noticed only when the session ends. "+
			"Add %[1]s to PATH, then run `quorate connect %s` again.\n", p.Program, p.Name)
	}
	limit := ""
	if p.missingDependency {
		limit = ", but without hooks"
	}
	display.Say(out, "%s is connected as %s%s. Next, in %s: %s.\n", p.Title, p.login.Name, limit, p.Title, p.Confirm)
	if line := p.StartLine(program(), p.models); line != "" && p.models.Local != "" {
		display.Say(out, "This agent has no setting for the model URL, so start it like this: %s\n", line)
	}
}

// conclude prints the hooks that cannot be installed yet, and returns an error that lists the skipped files.
// A dry run only prints that list.
func (o *Options) conclude(plans []agentPlan) error {
	var skipped strings.Builder
	for _, p := range plans {
		if p.missingDependency {
			display.Say(o.Out, "Skipped the hooks of %s, so its edits are not checked yet. They need packages that it installs on first use. "+
				"Run it once, then run `quorate connect %s` again.\n", p.Title, p.Name)
		}
		for _, f := range p.files {
			if f.problem != nil {
				display.Say(&skipped, "  %s, %s: %v\n", p.Title, f.Path, f.problem)
			}
		}
	}
	switch {
	case skipped.Len() == 0:
		return nil
	case o.DryRun:
		return display.Say(o.Out, "\nThese files would be skipped:\n%s", display.Lines(skipped.String()))
	}
	return fmt.Errorf("the setup is incomplete, because these files were skipped:\n%s  Fix each file or add its lines manually, then run this command again", &skipped)
}
