# Runs git, with quorate-stash in place of the subcommand stash. Git itself then applies the options
# before the subcommand, such as -C. stash.go explains why, and defines the variables.
case "$*" in
*stash*) ;;
*) exec "$git" --exec-path="$scripts" "$@" ;;
esac

# resolve rewrites a revision in $arg, such as stash@{1}:file, to name the slot's own stash and not the repository's.
resolve() {
	option=
	revision=${arg#--source=}
	[ "$revision" = "$arg" ] || option=--source=
	name=${revision%%[:^~]*}
	case ${name#refs/} in
	stash | stash@{*}) ;;
	*) return ;;
	esac
	(cd "$dir" && [ ! -e "$arg" ] && [ "$("$git" rev-parse --absolute-git-dir 2>/dev/null)" -ef "$slot" ]) || return
	if ! commit=$("$git" --git-dir="$stash_dir" rev-parse -q --verify "$name" 2>/dev/null); then
		"$git" --git-dir="$slot" show-ref -q --verify refs/stash || return # the name may be a branch's
		commit=$pin-has-no-such-entry
	fi
	arg=$option$commit${revision#"$name"}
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
		case $arg in
		cat-file | checkout | cherry-pick | diff | log | ls-tree | merge | reset | restore | rev-list | rev-parse | show) expected=revision ;;
		*) expected=argument ;;
		esac
		;;
	revision:--) expected=argument ;;
	revision:-[bBmSG] | revision:-[!-]*[bBm] | revision:--grep) expected=text ;;
	text:*) expected=revision ;;
	revision:*) resolve ;;
	esac
	set -- "$@" "$arg"
done
exec "$git" --exec-path="$scripts" "$@"
