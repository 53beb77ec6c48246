# put MODE GROUP PATH: write the input to PATH, unless somebody has edited that file on this host.
# A private copy of the last version shows whether they have.
put() {
    last=/var/lib/respkv-setup$3
    (umask 077; mkdir -p "${last%/*}"; cat > "$last.new")
    if [ -e "$3" ] && ! cmp -s "$3" "$last" && ! cmp -s "$3" "$last.new"; then
        echo "kept $3, which was edited here: merge $last.new into it, or delete it and run this again"
    else
        cmp -s "$3" "$last.new" || install -m "$1" -g "$2" "$last.new" "$3"
        mv "$last.new" "$last"
    fi
}
