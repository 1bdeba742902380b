create table accounts (name text primary key, euros integer not null);
create table bookings (step_key text primary key, account text not null references accounts, euros integer not null);
