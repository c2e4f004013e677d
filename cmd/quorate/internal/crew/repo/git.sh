# Runs git, with quorate-stash in place of the subcommand stash. Git itself then applies the options
# before the subcommand, such as -C. stash.go explains why, and defines the variables.
case " $* " in
*" stash "*) ;;
*) exec "$git" --exec-path="$scripts" "$@" ;;
esac
expected=subcommand
for arg; do
	shift
	case $expected:$arg in
	value:*) expected=subcommand ;;
	subcommand:-[Cc] | subcommand:--git-dir | subcommand:--work-tree | subcommand:--namespace | subcommand:--config-env) expected=value ;;
	subcommand:-[hv] | subcommand:--help | subcommand:--version) expected=argument ;;
	subcommand:-*) ;;
	subcommand:stash)
		arg=quorate-stash
		expected=argument
		;;
	*) expected=argument ;;
	esac
	set -- "$@" "$arg"
done
exec "$git" --exec-path="$scripts" "$@"
