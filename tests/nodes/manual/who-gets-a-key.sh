# shellcheck shell=bash
# The laptops of docs/understand/who-gets-a-key.md: one that was handed on, and one whose user is only proposed.

cat > handed-on.csv <<'CSV'
machine,volume,key_id,secret,user
PC-0401,C:,a4010000-53d5-4a53-8f0e-0d2f6f0a7d12,553300-553311-553322-553333-553344-553355-553366-553377,CORP\jon
CSV
strongroom import csv handed-on.csv --profile profiles/migration
strongroom machine user remove PC-0401 'CORP\jon' --profile profiles/officer
strongroom machine user add PC-0401 'CORP\kim' --profile profiles/officer

cat > no-user.csv <<'CSV'
machine,volume,key_id,secret
PC-0402,C:,a4020000-53d5-4a53-8f0e-0d2f6f0a7d12,554400-554411-554422-554433-554444-554455-554466-554477
CSV
strongroom import csv no-user.csv --profile profiles/migration
printf '%s\n' machine,users 'PC-0402,CORP\lee' > assets.csv
strongroom import csv assets.csv --profile profiles/migration
