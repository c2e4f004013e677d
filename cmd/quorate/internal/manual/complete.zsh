#compdef quorate
# quorate completion for zsh.
_quorate() {
  local line word files
  local -a found
  for line in "${(@f)$(${~words[1]} complete -- "${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
    word=${line%%$'\t'*}
    case $word in
      '') ;;
      :files) files=1 ;;
      :dirs) files=-/ ;;
      *) found+=("${word//:/\\:}:${line#*$'\t'}") ;;
    esac
  done
  if [[ -n $files ]]; then
    [[ $PREFIX == --*=* ]] && compset -P '*='
    if [[ $files == 1 ]]; then _files; else _files -/; fi
  else
    _describe -V quorate found
  fi
}
if [[ ${funcstack[1]} == _quorate ]]; then _quorate "$@"; else compdef _quorate quorate; fi
