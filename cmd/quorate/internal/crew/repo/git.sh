# Runs git, with quorate-stash in place of the subcommand stash. Git itself then applies the options
# before the subcommand, such as -C. stash.go explains why, and defines the variables.
case "$*" in
*stash*) ;;
*) exec "$git" --exec-path="$scripts" "$@" ;;
esac

in_slot() { "$git" --git-dir="$slot" "$@"; }
entries() { "$git" --git-dir="$1" log --no-show-signature --walk-reflogs --format='%H %gs' "$2" -- 2>/dev/null; }

# update_mirror copies the slot's stash, with its reflog, to the worktree's ref $mirror. It fails if the stash is empty.
update_mirror() {
	stash=$(entries "$stash_dir" refs/stash)
	if [ "$stash" != "$(entries "$slot" "$mirror")" ]; then
		in_slot update-ref -d "$mirror"
		printf '%s\n' "$stash" | sed '1!G;h;$!d' | while read -r commit subject && [ -n "$commit" ]; do # oldest first
			in_slot update-ref --create-reflog -m "$subject" "$mirror" "$commit"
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
	rewritten=$(printf '%s\n' "$arg" | sed -E -e :again -e "s#(^|^\^|^--source=|^[^:]*\.\.)(refs/)?stash(\$|[:^~]|@\{|\.\.)#\1$mirror\3#" -e 't again')
	[ "$rewritten" != "$arg" ] || return
	(cd "$dir" && [ "$("$git" rev-parse --absolute-git-dir 2>/dev/null)" -ef "$slot" ]) || return
	case $subcommand:$arg in
	branch:stash | tag:stash | switch:stash | worktree:stash | grep:stash) return ;; # a branch, a tag or a path
	checkout:stash) ! in_slot show-ref -q --verify refs/heads/stash || return ;; # it prefers a branch
	esac
	if update_mirror; then
		arg=$rewritten
	elif ! in_slot show-ref -q --verify refs/stash; then
		return # the repository has no stash that git could take instead
	elif [ "${arg#*refs/stash}" = "$arg" ] && [ "${arg#*stash@}" = "$arg" ] && in_slot show-ref -q --verify refs/heads/stash; then
		arg=$(printf '%s\n' "$rewritten" | sed "s#$mirror#refs/heads/stash#g")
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
exec "$git" --exec-path="$scripts" "$@"
