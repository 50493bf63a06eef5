# Writes each block of a Markdown page that is marked `sh` to the file DIRECTORY/LINE-HEADING, unless
# the line before it is `<!-- not run: REASON -->`. Usage: awk -v directory=DIRECTORY -f blocks.awk PAGE
# With -v outputs=OUTPUTS, a `text` block that follows one is written to OUTPUTS/LINE-HEADING.
/^```/ && inside { inside = 0; next }
inside { if (file) print >file; next }
/^#+ / { heading = $0; gsub(/[^A-Za-z0-9]+/, "_", heading) }
/^```/ {
  inside = 1
  file = $0 == "```text" && outputs && name ? outputs "/" name : ""
  name = $0 == "```sh" && previous !~ /^<!-- not run: / ? sprintf("%04d-%s", NR, heading) : ""
  if (name) file = directory "/" name
}
{ previous = $0 }
