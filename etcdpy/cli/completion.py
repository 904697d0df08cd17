"""`etcdpyctl completion`: prints scripts that complete commands, flags and keys in a shell."""

from __future__ import annotations

import click

from etcdpy.cli import subjects

BASH = r"""
_etcdpyctl() {
    local word=${COMP_WORDS[COMP_CWORD]} command=("${COMP_WORDS[@]:1:COMP_CWORD-1}") IFS=$'\n' key
    case $word in
        /*) COMPREPLY=() word=${word//\\/}  # an earlier completion may have added backslashes
            while read -r key; do  # compgen would run a command in the name of a key
                [[ $key == "$word"* ]] && printf -v key %q "$key" && COMPREPLY+=("$key")
            done < <("${COMP_WORDS[0]}" ls -p "${word%/*}/" 2>/dev/null) ;;
        -*) COMPREPLY=($(compgen -W "$("${COMP_WORDS[0]}" "${command[@]}" --help 2>/dev/null |
                grep -oE -- '(^|[ ,])--?[a-z][a-z-]*' | tr -d ' ,')" -- "$word")) ;;
        *) COMPREPLY=($(compgen -W "$("${COMP_WORDS[0]}" completion words "${command[@]}")" -- "$word")) ;;
    esac
    [[ ${COMPREPLY[0]} == */ ]] && compopt -o nospace
    return 0
}
complete -F _etcdpyctl etcdpyctl
"""
ZSH = "autoload -U +X bashcompinit && bashcompinit\n" + BASH
FISH = r"""
function __etcdpyctl_complete
    set -l words (commandline -opc)
    set -l word (commandline -ct)
    if string match -q '/*' -- $word
        $words[1] ls -p (string replace -r '[^/]*$' '' -- $word) 2>/dev/null
    else
        $words[1] completion words $words[2..-1]
    end
end
complete -c etcdpyctl -f -a '(__etcdpyctl_complete)'
"""
SCRIPTS = {"bash": BASH, "zsh": ZSH, "fish": FISH}


@click.command(context_settings={"ignore_unknown_options": True})
@click.argument("shell", type=click.Choice([*SCRIPTS, "words"]), metavar="bash|zsh|fish")
@click.argument("words", nargs=-1)
def completion(shell: str, words: tuple[str, ...]) -> None:
    """Print a script that completes commands, flags and keys.

    For bash, add this line to ~/.bashrc:  source <(etcdpyctl completion bash)
    """
    if shell == "words":
        click.echo("\n".join(_next_words(words)))
    else:
        click.echo(SCRIPTS[shell].strip())


def _next_words(words: tuple[str, ...]) -> list[str]:
    """Flags and their values may stand between the words of a command."""
    name = ""
    for word in words:
        if word in subjects.words_after(name):
            name = f"{name} {word}".lstrip()
    return sorted(subjects.words_after(name))
