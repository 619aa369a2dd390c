CREATE TABLE products (
  id text PRIMARY KEY,
  stock integer NOT NULL
);

CREATE TABLE orders (
  id serial PRIMARY KEY,
  product_id text NOT NULL REFERENCES products
);

INSERT INTO products VALUES ('book', 30), ('mug', 30), ('shirt', 30);
