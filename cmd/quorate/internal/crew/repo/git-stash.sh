# shellcheck shell=sh
# Runs git stash on a slot's own stash, or unchanged in another repository. stash.go defines the variables.

# Declares the injected variables to ShellCheck, which then still reports a misspelled name.
: "${crew_git=}" "${crew_slot=}" "${crew_stash_dir=}" "${crew_pin=}"

path() { "$crew_git" rev-parse --path-format=absolute "$@"; }

if ! [ "$(path --git-common-dir 2>/dev/null)" -ef "$crew_slot/../.." ]; then
	exec "$crew_git" stash "$@"
fi
git_dir=$(path --git-dir) || exit
if ! is_agents "$git_dir"; then
	case $1 in
	list | show) exec "$crew_git" stash "$@" ;; # they change nothing
	create | apply) # git merge and --autostash pass a commit from one to the other, and need no ref
		if [ "$1" = create ] || printf '%s\n' "$@" | grep -Eqx '[0-9a-f]{40,}'; then
			exec "$crew_git" stash "$@"
		fi
		;;
	esac
	echo "git stash is refused here, because worktrees share it; use it in the task's worktree, or commit instead" >&2
	exit 1
fi

top=$(path --show-toplevel) && index=$(path --git-path index) && head=$("$crew_git" rev-parse --verify HEAD) || exit
if [ -n "$(path --shared-index-path)" ]; then # git would look for the shared part in the stash's directory
	"$crew_git" update-index --no-split-index 2>/dev/null
fi
own_dir=$crew_stash_dir
if ! [ "$git_dir" -ef "$crew_slot" ]; then # each worktree needs its own HEAD
	own_dir=$crew_stash_dir/worktrees/${git_dir##*/}
	[ -d "$own_dir" ] || { mkdir -p "$own_dir" && echo ../.. >"$own_dir/commondir" && echo "$head" >"$own_dir/HEAD"; } || exit
fi
own() (
	unset GIT_COMMON_DIR
	export GIT_DIR="$own_dir" GIT_WORK_TREE="$top" GIT_INDEX_FILE="$index"
	exec "$crew_git" "$@"
)

if [ "$1" = branch ]; then # the branch belongs in the repository
	entry=${3:-0}
	case $entry in
	*[!0-9]*) ;;
	*) entry="stash@{$entry}" ;;
	esac
	head=$(own rev-parse --verify "$entry^") && "$crew_git" checkout -b "$2" "$head" || exit
	set -- pop --index "$entry"
fi
if [ "$1" = apply ] || [ "$1" = show ]; then # only the repository knows the names of tags and branches
	named=
	for arg; do
		shift
		case $named:$arg in
		:* | yes:-* | yes:stash | yes:stash[@^~]* | yes:refs/stash*) ;;
		yes:*[!0-9]*) arg=$("$crew_git" rev-parse --quiet --verify "$arg" || printf %s "$arg") ;;
		esac
		named=yes
		set -- "$@" "$arg"
	done
fi
own update-ref --no-deref HEAD "$head" || exit
if branch=$("$crew_git" symbolic-ref --quiet HEAD) && [ "$branch" != refs/heads/stash ]; then # for the entry's message
	own update-ref "$branch" "$head" 2>/dev/null && own symbolic-ref HEAD "$branch"
fi

# Stashing a merge's changes ends the merge. Otherwise the next commit would record it without them.
pending=
for file in MERGE_HEAD MERGE_MODE MERGE_MSG SQUASH_MSG CHERRY_PICK_HEAD REVERT_HEAD; do
	[ -f "$git_dir/$file" ] && cp "$git_dir/$file" "$own_dir" && pending="$pending $file"
done
own -c submodule.recurse=false stash "$@" # a recursive checkout would connect the submodules to the stash's directory
status=$?
for file in $pending; do
	[ -f "$own_dir/$file" ] || rm -f "$git_dir/$file"
	rm -f "$own_dir/$file"
done
cd "$top" || exit # git stash may have deleted the current directory
if newest=$(own rev-parse --quiet --verify refs/stash); then
	"$crew_git" --git-dir="$crew_slot" update-ref --create-reflog "$crew_pin" "$newest"
fi
exit $status
