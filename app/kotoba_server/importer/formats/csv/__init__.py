"""CSV and other delimited text: layout detection, records, headings and footers."""
