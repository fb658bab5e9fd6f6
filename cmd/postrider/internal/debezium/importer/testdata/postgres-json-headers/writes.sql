INSERT INTO events VALUES (1, 't', 7, 'x', -3, true, 12.5, '\x00ff', 'a"b\', 2);
INSERT INTO events VALUES (2, 't', 7, NULL, NULL, NULL, -1.28, NULL, NULL, NULL);
