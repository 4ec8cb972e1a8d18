# shellcheck shell=bash
# The laptop of docs/understand/who-gets-a-key.md, after it was handed on.

cat > handed-on.csv <<'CSV'
machine,volume,key_id,secret,user
PC-0401,C:,a4010000-53d5-4a53-8f0e-0d2f6f0a7d12,553300-553311-553322-553333-553344-553355-553366-553377,CORP\jon
CSV
strongroom import csv handed-on.csv --profile profiles/migration
strongroom machine user remove PC-0401 'CORP\jon' --profile profiles/officer
strongroom machine user add PC-0401 'CORP\kim' --profile profiles/officer
