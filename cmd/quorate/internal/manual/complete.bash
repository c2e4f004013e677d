# quorate completion for bash 4.4 or later.
_quorate() {
  local word help found
  COMPREPLY=()
  while IFS=$'\t' read -r word help; do
    case $word in
      :files | :dirs)
        compopt -o filenames
        [[ $word == :dirs ]] && found=-d || found=-f
        mapfile -t COMPREPLY < <(compgen "$found" -- "${COMP_WORDS[COMP_CWORD]#=}")
        ;;
      *) COMPREPLY+=("$word") ;;
    esac
  done < <("${COMP_WORDS[0]/#\~/$HOME}" complete -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -o nosort -F _quorate quorate
