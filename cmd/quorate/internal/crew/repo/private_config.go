package repo

// A private directory cannot link to the repository's configuration, because it must forbid pruning. It has a
// copy, and the agent's changes move to the repository when the turn is saved.

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// copiedConfigFile, in the private directory, has the configuration with which the turn began.
const copiedConfigFile = "copied-config"

// configEntry is one value of a configuration key.
type configEntry struct{ key, value string }

// isRelativeInclude reports whether the value is a path that git resolves from the configuration's directory.
func (e configEntry) isRelativeInclude() bool {
	conditional := strings.HasPrefix(e.key, "includeif.") && strings.HasSuffix(e.key, ".path")
	relative := !filepath.IsAbs(e.value) && !strings.HasPrefix(e.value, "~")
	return (e.key == "include.path" || conditional) && relative
}

// String returns the entry in the syntax of a configuration file.
func (e configEntry) String() string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)
	section, name, _ := strings.Cut(e.key, ".")
	if i := strings.LastIndex(name, "."); i >= 0 {
		section += ` "` + escape.Replace(name[:i]) + `"`
		name = name[i+1:]
	}
	return "[" + section + "]\n\t" + name + ` = "` + escape.Replace(e.value) + "\"\n"
}

// readConfig returns the entries of one file, without those of the files that it includes.
func (r *Repo) readConfig(ctx context.Context, file string) (entries []configEntry, err error) {
	out, err := r.git(ctx, "config", "--file", file, "-z", "--list")
	for _, entry := range paths(out) {
		key, value, hasValue := strings.Cut(entry, "\n")
		if !hasValue {
			value = "true"
		}
		entries = append(entries, configEntry{key, value})
	}
	return entries, err
}

// copyConfig copies the repository's configuration to a private directory.
func (t *Tree) copyConfig(ctx context.Context, private string) error {
	entries, readErr := t.repo.readConfig(ctx, filepath.Join(t.repo.dir, "config"))
	lfs, err := t.git(ctx, "config", "--default=lfs", "lfs.storage")
	if err = errors.Join(readErr, err); err != nil {
		return err
	}
	if !filepath.IsAbs(lfs) { // it may not exist yet, and so have no link
		lfs = filepath.Join(t.repo.dir, lfs)
	}
	overrides := []configEntry{{"lfs.storage", lfs}, {"extensions.preciousobjects", "true"}, {"gc.auto", "0"}, {"maintenance.auto", "false"}}
	const version = "core.repositoryformatversion" // git ignores extensions without it
	if !hasKey(entries, version) {
		overrides = append(overrides, configEntry{version, "0"})
	}
	// core.worktree locates the user's checkout.
	entries = slices.DeleteFunc(entries, func(e configEntry) bool { return e.key == "core.worktree" || hasKey(overrides, e.key) })
	var config strings.Builder
	for _, e := range append(entries, overrides...) {
		if e.isRelativeInclude() {
			e.value = t.repo.dir + "/" + e.value
		}
		config.WriteString(e.String())
	}
	return errors.Join( // a remote's URL may contain a token
		replaceFile(filepath.Join(private, "config"), config.String(), 0o600),
		replaceFile(filepath.Join(private, copiedConfigFile), config.String(), 0o600))
}

func hasKey(entries []configEntry, key string) bool {
	return slices.ContainsFunc(entries, func(e configEntry) bool { return e.key == key })
}

// configValues returns the values of each key in a file, and restores the includes that copyConfig made absolute.
func (r *Repo) configValues(ctx context.Context, file string) (map[string][]string, error) {
	entries, err := r.readConfig(ctx, file)
	values := map[string][]string{}
	for _, e := range entries {
		original := configEntry{e.key, strings.TrimPrefix(e.value, r.dir+"/")}
		if original.isRelativeInclude() {
			e = original
		}
		values[e.key] = append(values[e.key], e.value)
	}
	return values, err
}

// keepConfig copies the keys that the agent has changed. A concurrent change in the repository wins.
func (r *Repo) keepConfig(ctx context.Context, private string) error {
	before, beforeErr := r.configValues(ctx, filepath.Join(private, copiedConfigFile))
	after, afterErr := r.configValues(ctx, filepath.Join(private, "config"))
	if err := errors.Join(beforeErr, afterErr); err != nil || maps.EqualFunc(before, after, slices.Equal) {
		return err
	}
	for key := range before {
		if after[key] == nil && !r.configuresCheckout(ctx, key) {
			after[key] = []string{}
		}
	}
	defer r.lockWorktrees()() // git does not wait for another slot's lock on the file
	current, err := r.configValues(ctx, filepath.Join(r.dir, "config"))
	if err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(after)) {
		if !slices.Equal(before[key], after[key]) && slices.Equal(before[key], current[key]) {
			err = errors.Join(err, r.setConfig(ctx, key, after[key]))
		}
	}
	return err
}

// configuresCheckout reports whether key belongs to a branch that is checked out, which an agent cannot delete.
func (r *Repo) configuresCheckout(ctx context.Context, key string) bool {
	rest, isBranch := strings.CutPrefix(key, "branch.")
	end := strings.LastIndex(rest, ".")
	return isBranch && end >= 0 && r.branchInUse(ctx, rest[:end])
}

// setConfig replaces the values of a key in the repository.
func (r *Repo) setConfig(ctx context.Context, key string, values []string) error {
	if len(values) == 0 {
		_, err := r.git(ctx, "config", "--local", "--unset-all", "--", key)
		return err
	}
	action := "--replace-all"
	for _, value := range values {
		if _, err := r.git(ctx, "config", "--local", action, "--", key, value); err != nil {
			return err
		}
		action = "--add"
	}
	return nil
}
