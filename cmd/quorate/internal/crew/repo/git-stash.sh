# Runs git stash on a slot's own stash, or unchanged in another repository. stash.go defines the variables.
path() { "$git" rev-parse --path-format=absolute "$@"; }

if ! [ "$(path --git-common-dir 2>/dev/null)" -ef "$slot/../.." ]; then
	exec "$git" stash "$@"
fi
if ! [ "$(path --git-dir)" -ef "$slot" ]; then
	case $1 in
	create | apply) # git merge and --autostash pass a commit from one to the other, and need no ref
		if [ "$1" = create ] || printf '%s\n' "$@" | grep -Eqx '[0-9a-f]{40,}'; then
			exec "$git" stash "$@"
		fi
		;;
	esac
	echo "git stash is refused here, because worktrees share it; use it in the task's worktree, or commit instead" >&2
	exit 1
fi

top=$(path --show-toplevel) && index=$(path --git-path index) && head=$("$git" rev-parse --verify HEAD) || exit
if [ -n "$(path --shared-index-path)" ]; then # git would look for the shared part in the stash's directory
	"$git" update-index --no-split-index 2>/dev/null
fi
own() (
	unset GIT_COMMON_DIR
	export GIT_DIR="$stash_dir" GIT_WORK_TREE="$top" GIT_INDEX_FILE="$index"
	exec "$git" "$@"
)

if [ "$1" = branch ]; then # the branch belongs in the repository
	entry=${3:-0}
	case $entry in
	*[!0-9]*) ;;
	*) entry="stash@{$entry}" ;;
	esac
	head=$(own rev-parse --verify "$entry^") && "$git" checkout -b "$2" "$head" || exit
	set -- pop --index "$entry"
fi
own update-ref --no-deref HEAD "$head" || exit
own stash "$@"
status=$?
cd "$top" || exit # git stash may have deleted the current directory
if newest=$(own rev-parse --quiet --verify refs/stash); then
	"$git" --git-dir="$slot" update-ref --create-reflog "$pin" "$newest"
fi
exit $status
