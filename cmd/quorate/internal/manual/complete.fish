# quorate completion for fish.
function __quorate_complete
    set -l typed (commandline -opc) (commandline -ct)
    for line in (command $typed[1] complete -- $typed[2..] 2>/dev/null)
        switch $line
            case :files
                __fish_complete_path (string replace -r '^--[^=]*=' '' -- $typed[-1])
            case :dirs
                __fish_complete_directories (string replace -r '^--[^=]*=' '' -- $typed[-1])
            case '*'
                echo $line
        end
    end
end
complete -c quorate -f -a '(__quorate_complete)'
