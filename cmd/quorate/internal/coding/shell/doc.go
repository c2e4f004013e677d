// Package shell analyses a shell line without running it. [Parse] lists the commands that the line may run, and
// the methods of [Script] derive their external effects, the files that they write and their git operations.
//
// The analysis covers both branches of every condition. It follows variables, functions and working directories
// that the line itself defines, but it does not open existing scripts or build files. It prevents mistakes and is not
// a security boundary. A line that cannot be analysed completely has an error, and is never reported as harmless.
//
// # Syntax
//
//   - Comments, quoted text, here-documents: Data, unless a shell or a database client receives them.
//   - Conditions, loops, substitutions, functions, traps: Every command that may run counts.
//   - Variables: Followed within the line. After a conditional assignment, and in ${NAME:-default}, every
//     possible value counts.
//   - cd: Followed within the line, as if a conditional cd runs.
//   - Wrappers such as sudo, env, timeout, xargs, "find -exec", npx, "bundle exec", "uv run", "nix
//     develop", tmux, ssh and "docker exec": The wrapped command counts.
//   - "sh -c", eval, text piped to a shell: Parsed as a shell line.
//   - "bash FILE", "python FILE", "python -m MODULE": A program of that name. A shell script that the same
//     line writes is parsed.
//   - "psql -f FILE", "mysql < FILE": The file's statements count, as do those of files included with \i,
//     .read or source.
//   - Inline code, as in "python -c": String literals in calls such as os.system, execute and open(…, "w")
//     count.
//   - --help, --dry-run, a final -h or --version: Harmless. "npm run deploy --dry-run" is not, because npm
//     runs the script without the option.
//   - A syntax error in both Bash and Zsh, or a line over a limit: Counts as every verb.
//
// # Writes
//
// The hook compares these files with other agents' reservations. It expands wildcards and directories, and
// ignores paths on other hosts and in containers.
//
//   - Redirections and editors: ">", ">>", tee, "sed -i", "perl -i", "awk -i inplace", truncate, dd,
//     patch, "git apply", "curl -o".
//   - File operations: rm, mv, cp, ln, install, rsync, "find -delete", "git rm", "git mv".
//   - Formatters: "gofmt -w", "prettier --write", "eslint --fix", black, "ruff format", "cargo fmt" and
//     others.
//   - Git commands that discard changes: "reset --hard", clean, stash, restore, "checkout PATH", forced
//     checkout and switch, "read-tree -u --reset", --abort, --autostash, "worktree remove", "submodule
//     deinit", "submodule update --force".
//
// Forms that keep the files, such as "git reset --soft", "git clean -n" and "git restore --staged", are
// harmless. A file list from find or "grep -l" counts as every file of that name below the searched
// directory.
package shell
