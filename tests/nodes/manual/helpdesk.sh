# shellcheck shell=bash
# The caller's laptop of docs/helpdesk.md.

cat > caller.csv <<'CSV'
machine,volume,key_id,secret,user
LT-0001,C:,655fc934-53d5-4a53-8f0e-0d2f6f0a7d12,660000-660011-660022-660033-660044-660055-660066-660077,CORP\ada
CSV
strongroom import csv caller.csv --profile profiles/migration
rm caller.csv
