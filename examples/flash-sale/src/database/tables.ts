import type { MigrationInterface, QueryRunner } from 'typeorm'

/** The constraints are the last line of defence: they hold even if a lock is lost or the code has a bug. */
export class Tables1766000000000 implements MigrationInterface {
  async up(runner: QueryRunner) {
    await runner.query(`
      CREATE TABLE orders (
        id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
        user_id text NOT NULL,
        idempotency_key text NOT NULL,
        product_id text NOT NULL,
        variant text NOT NULL,
        quantity integer NOT NULL CHECK (quantity > 0),
        "left" integer,
        status text NOT NULL DEFAULT 'new' CHECK (status IN ('new', 'reserved', 'paid', 'refunding', 'cancelled')),
        fence bigint NOT NULL DEFAULT 0,
        claimed_at timestamptz,
        created_at timestamptz NOT NULL DEFAULT now(),
        UNIQUE (user_id, idempotency_key)
      );
      CREATE INDEX orders_to_settle ON orders (created_at) WHERE status IN ('new', 'reserved', 'refunding');
      CREATE TABLE payments (order_id uuid PRIMARY KEY, refunded boolean NOT NULL DEFAULT false); -- of the payment service
    `)
  }

  async down(runner: QueryRunner) {
    await runner.query('DROP TABLE payments, orders')
  }
}
