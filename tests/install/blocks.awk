# Writes each block of a Markdown page that is marked `sh` to the file DIRECTORY/LINE-HEADING, unless
# the line before it is `<!-- not run: REASON -->`. Usage: awk -v directory=DIRECTORY -f blocks.awk PAGE
/^```/ && inside { inside = 0; next }
inside { if (file) print >file; next }
/^#+ / { heading = $0; gsub(/[^A-Za-z0-9]+/, "_", heading) }
/^```/ { inside = 1; file = $0 == "```sh" && previous !~ /^<!-- not run: / ? sprintf("%s/%04d-%s", directory, NR, heading) : "" }
{ previous = $0 }
