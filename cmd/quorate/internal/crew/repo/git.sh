# shellcheck shell=sh
# Runs git, with quorate-stash in place of the subcommand stash. Git itself then applies the options
# before the subcommand, such as -C. stash.go explains why, and defines the variables.

# Declares the injected variables to ShellCheck, which then still reports a misspelled name.
: "${crew_git=}" "${crew_scripts=}" "${crew_stash_dir=}" "${crew_mirror=}"

# run passes an agent's own command to the user's git, which may be a wrapper that calls this script again.
run() {
	[ -n "$crew_users_git" ] || exec "$crew_git" --exec-path="$crew_scripts" "$@"
	[ -z "$crew_wrapped" ] || exec "$crew_git" "$@"
	export crew_wrapped=1 GIT_EXEC_PATH="$crew_scripts"
	exec "$crew_users_git" "$@"
}

case "$*" in
*stash*) ;;
*) run "$@" ;;
esac

in_worktree() { "$crew_git" --git-dir="$git_dir" "$@"; }
entries() { "$crew_git" --git-dir="$1" log --no-show-signature --walk-reflogs --format='%H %gs' "$2" -- 2>/dev/null; }

# update_mirror copies the slot's stash, with its reflog, to the worktree's ref $crew_mirror. It fails if the stash is empty.
update_mirror() {
	stash=$(entries "$crew_stash_dir" refs/stash)
	if [ "$stash" != "$(entries "$git_dir" "$crew_mirror")" ]; then
		in_worktree update-ref -d "$crew_mirror"
		printf '%s\n' "$stash" | sed '1!G;h;$!d' | while read -r commit subject && [ -n "$commit" ]; do # oldest first
			in_worktree update-ref --create-reflog -m "$subject" "$crew_mirror" "$commit"
		done
	fi
	[ -n "$stash" ]
}

# resolve rewrites the revisions in $arg, such as stash@{1}:file or HEAD..stash, to name the slot's own stash.
resolve() {
	case $arg in
	*stash*) ;;
	*) return ;;
	esac
	rewritten=$(printf '%s\n' "$arg" | sed -E -e :again -e "s#(^|^\^|^--source=|^[^:]*\.\.)(refs/)?stash(\$|[:^~]|@\{|\.\.)#\1$crew_mirror\3#" -e 't again')
	[ "$rewritten" != "$arg" ] || return
	git_dir=$("$crew_git" -C "$dir" rev-parse --absolute-git-dir 2>/dev/null) && is_agents "$git_dir" || return
	case $subcommand:$arg in
	branch:stash | tag:stash | switch:stash | worktree:stash | grep:stash) return ;; # a branch, a tag or a path
	checkout:stash) ! in_worktree show-ref -q --verify refs/heads/stash || return ;; # it prefers a branch
	esac
	if update_mirror; then
		arg=$rewritten
	elif ! in_worktree show-ref -q --verify refs/stash; then
		return # the repository has no stash that git could take instead
	elif [ "${arg#*refs/stash}" = "$arg" ] && [ "${arg#*stash@}" = "$arg" ] && in_worktree show-ref -q --verify refs/heads/stash; then
		arg=$(printf '%s\n' "$rewritten" | sed "s#$crew_mirror#refs/heads/stash#g")
	elif [ "$arg" = stash ]; then
		arg=./stash # a path, or an error
	else
		arg=$rewritten # an error
	fi
}

dir=.
expected=subcommand
for arg; do
	shift
	case $expected:$arg in
	directory:/*)
		dir=$arg
		expected=subcommand
		;;
	directory:*)
		dir=$dir/$arg
		expected=subcommand
		;;
	value:*) expected=subcommand ;;
	subcommand:-C) expected=directory ;;
	subcommand:-c | subcommand:--git-dir | subcommand:--work-tree | subcommand:--namespace | subcommand:--config-env) expected=value ;;
	subcommand:-[hv] | subcommand:--help | subcommand:--version) expected=argument ;;
	subcommand:-*) ;;
	subcommand:stash)
		arg=quorate-stash
		crew_users_git= # a wrapper does not know that subcommand
		expected=argument
		;;
	subcommand:*)
		subcommand=$arg
		case $arg in
		archive | blame | branch | cat-file | checkout | cherry | cherry-pick | describe | diff | diff-index | diff-tree | difftool | \
			for-each-ref | format-patch | log | ls-tree | merge | merge-base | name-rev | range-diff | read-tree | rebase | reflog | reset | \
			rev-list | rev-parse | revert | shortlog | show | show-branch | show-ref | switch | tag | update-ref | worktree) expected=revision ;;
		grep) expected=pattern ;;
		restore) expected=path ;;
		*) expected=argument ;;
		esac
		;;
	revision:-- | pattern:-- | path:--) expected=argument ;;
	pattern:-e) expected=text ;;
	pattern:-*) ;;
	pattern:*) expected=revision ;;
	path:-s | path:--source) expected=source ;;
	path:--source=*) resolve ;;
	source:*)
		resolve
		expected=path
		;;
	revision:-e) [ "$subcommand" != grep ] || expected=text ;;
	revision:-[bBmSG] | revision:-[!-]*[bBm] | revision:--grep | revision:--message) expected=text ;;
	text:*) expected=revision ;;
	revision:*) resolve ;;
	esac
	set -- "$@" "$arg"
done
run "$@"
