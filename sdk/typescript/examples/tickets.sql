CREATE TABLE shows (id text PRIMARY KEY, seats_left integer NOT NULL);
CREATE TABLE bookings (id uuid PRIMARY KEY, show_id text NOT NULL REFERENCES shows, email text NOT NULL, seats integer NOT NULL);
CREATE TABLE tickets (booking_id uuid NOT NULL, number integer NOT NULL);
